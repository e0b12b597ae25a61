import com.google.protobuf.ByteString;
import example.tigertally.agent.v1.AgentServiceGrpc;
import example.tigertally.agent.v1.SignDigestRequest;
import io.grpc.Grpc;
import io.grpc.InsecureChannelCredentials;
import io.grpc.Metadata;
import io.grpc.stub.MetadataUtils;
import java.util.HexFormat;
import java.util.concurrent.TimeUnit;

/**
 * Signs a digest at the agent, and prints the signature in hex. See the README.md beside the folder java.
 *
 * <pre>AGENT_TOKEN=... java -jar target/sign.jar ADDRESS KEY IDEMPOTENCY_KEY DIGEST</pre>
 */
public class Sign {
    public static void main(String[] args) {
        var headers = new Metadata();
        var authorization = Metadata.Key.of("authorization", Metadata.ASCII_STRING_MARSHALLER);
        headers.put(authorization, "Bearer " + System.getenv("AGENT_TOKEN"));
        var request = SignDigestRequest.newBuilder()
                .setKey(args[1])
                .setIdempotencyKey(args[2])
                .setDigest(ByteString.fromHex(args[3]))
                .build();
        // Plain text is for an agent on the same machine. Any other needs TLS.
        var channel = Grpc.newChannelBuilder(args[0], InsecureChannelCredentials.create()).build();
        try {
            var signed = AgentServiceGrpc.newBlockingStub(channel)
                    .withInterceptors(MetadataUtils.newAttachHeadersInterceptor(headers))
                    .withDeadlineAfter(1, TimeUnit.MINUTES)
                    .signDigest(request);
            System.out.println(HexFormat.of().formatHex(signed.getSignature().toByteArray()));
        } finally {
            channel.shutdownNow();
        }
    }
}
