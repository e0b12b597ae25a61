//go:build ignore

// Signs a digest at the agent, and prints the signature in hex. See ../README.md.
//
//	AGENT_TOKEN=... go run sign.go ADDRESS KEY IDEMPOTENCY_KEY DIGEST
package main

import (
	"context"
	"encoding/hex"
	"fmt"
	"log"
	"os"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	agentv1 "tigertally.example/agent/v1"
)

func main() {
	digest, err := hex.DecodeString(os.Args[4])
	if err != nil {
		log.Fatal(err)
	}
	// Plain text is for an agent on the same machine. Any other needs TLS.
	connection, err := grpc.NewClient(os.Args[1], grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		log.Fatal(err)
	}
	defer connection.Close()

	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	ctx = metadata.AppendToOutgoingContext(ctx, "authorization", "Bearer "+os.Getenv("AGENT_TOKEN"))
	request := &agentv1.SignDigestRequest{Key: os.Args[2], IdempotencyKey: os.Args[3], Digest: digest}
	signed, err := agentv1.NewAgentServiceClient(connection).SignDigest(ctx, request)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("%x\n", signed.Signature)
}
