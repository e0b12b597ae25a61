// Package testnode runs scripted nodes on loopback for the SDK's tests, and reads the fixture of a real cluster.
package testnode

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"os"
	"path"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	"tigertally.example/tigertally"
	"tigertally.example/tigertally/internal/contract"
)

// Call is one gRPC call to a scripted node.
type Call struct {
	Context context.Context
	Method  string
	Raw     []byte
	Request contract.Message
	// Send sends one message of a stream.
	Send func(contract.Fields)
}

// Intent returns the IntentBody of the request.
func (c Call) Intent() contract.Message {
	return Must(contract.Decode("IntentBody", c.Request.Message("intent").Bytes("payload")))
}

// Script answers a call. A node without a script closes every connection.
type Script func(Call) (contract.Fields, error)

// Answer is a script that always returns the same response.
func Answer(response contract.Fields) Script {
	return func(Call) (contract.Fields, error) { return response, nil }
}

// Refusal returns a node's error, with a status code that does not fit the reason.
func Refusal(reason string, metadata map[string]string, retryAfter time.Duration) error {
	info := &errdetails.ErrorInfo{Domain: "tally", Reason: reason, Metadata: metadata}
	refusal := Must(status.New(codes.Internal, "no").WithDetails(info))
	if retryAfter > 0 {
		refusal = Must(refusal.WithDetails(&errdetails.RetryInfo{RetryDelay: durationpb.New(retryAfter)}))
	}
	return refusal.Err()
}

// Profile starts the nodes, and returns the path of a profile with the identity of clients/vectors.json.
func Profile(t *testing.T, scripts ...Script) string {
	public, private, _ := ed25519.GenerateKey(nil)
	template := &x509.Certificate{NotAfter: time.Now().Add(24 * time.Hour), IPAddresses: []net.IP{{127, 0, 0, 1}}}
	der := Must(x509.CreateCertificate(rand.Reader, template, template, public, private))
	identity := tls.Certificate{Certificate: [][]byte{der}, PrivateKey: private}
	var endpoints []string
	for _, script := range scripts {
		endpoints = append(endpoints, serve(t, script, identity))
	}
	profile := "tenant = 'acme'\nclient = 'payouts-1'\ncluster = 'dev'\nca = 'cert'\ncert = 'cert'\nkey = 'key'\n" +
		fmt.Sprintf("intent_key = 'intent'\nendpoints = %s\n", Must(json.Marshal(endpoints)))
	directory := t.TempDir()
	for name, content := range map[string][]byte{
		"profile.toml": []byte(profile),
		"cert":         pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}),
		"key":          pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: Must(x509.MarshalPKCS8PrivateKey(private))}),
		"intent":       []byte("ed25519:" + strings.Repeat("07", 32) + "\n"),
	} {
		Must(0, os.WriteFile(filepath.Join(directory, name), content, 0o600))
	}
	return filepath.Join(directory, "profile.toml")
}

// Client starts the nodes, and returns a client for them.
func Client(t *testing.T, scripts ...Script) *tigertally.Client {
	return open(t, Profile(t, scripts...))
}

func open(t *testing.T, profile string) *tigertally.Client {
	client := Must(tigertally.Open(profile))
	t.Cleanup(func() { client.Close() })
	return client
}

func serve(t *testing.T, script Script, identity tls.Certificate) (endpoint string) {
	listener := Must(net.Listen("tcp", "127.0.0.1:0"))
	t.Cleanup(func() { listener.Close() })
	if script == nil {
		go func() {
			for connection, err := listener.Accept(); err == nil; connection, err = listener.Accept() {
				connection.Close()
			}
		}()
		return "https://" + listener.Addr().String()
	}
	handle := func(_ any, stream grpc.ServerStream) error {
		name, _ := grpc.MethodFromServerStream(stream)
		call := Call{Context: stream.Context(), Method: path.Base(name)}
		if err := stream.RecvMsg(&call.Raw); err != nil || call.Method == "Check" {
			return status.Error(codes.Unimplemented, "any response shows that the node is alive")
		}
		call.Request = Must(contract.Decode(call.Method+"Request", call.Raw))
		call.Send = func(fields contract.Fields) { stream.SendMsg(contract.Encode(call.Method+"Response", fields)) }
		response, err := script(call)
		if response != nil {
			call.Send(response)
		}
		return err
	}
	config := &tls.Config{Certificates: []tls.Certificate{identity}, ClientAuth: tls.RequireAnyClientCert}
	server := grpc.NewServer(
		grpc.Creds(credentials.NewTLS(config)), grpc.ForceServerCodec(contract.Codec{}), grpc.UnknownServiceHandler(handle))
	go server.Serve(listener)
	t.Cleanup(server.Stop)
	return "https://" + listener.Addr().String()
}

// Fixture describes the real cluster of clients/test/sdks.py.
type Fixture struct {
	// Chain is the URL of an anvil with the chain ID 1.
	Chain string
	Keys  map[string]struct {
		Scheme               tigertally.Scheme
		SPKI                 Hex
		Address, Chain, XPub string
		ChildAddress         string `json:"child_address"`
	}
}

// Cluster returns a client of the real cluster, or skips the test if there is none.
func Cluster(t *testing.T) (client *tigertally.Client, fixture Fixture) {
	if os.Getenv("FIXTURE") == "" {
		t.Skip("this test needs the cluster of clients/test/sdks.py")
	}
	Must(0, json.Unmarshal([]byte(os.Getenv("FIXTURE")), &fixture))
	return open(t, ""), fixture
}

// Hex is hex in JSON.
type Hex []byte

func (h *Hex) UnmarshalText(text []byte) (err error) {
	*h, err = hex.AppendDecode(nil, text)
	return err
}

// Must panics on an error.
func Must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// Fails requires an error of the type E, and returns it.
func Fails[E error](t *testing.T, name string, err error) (found E) {
	t.Helper()
	if !errors.As(err, &found) {
		t.Fatalf("%s: got %v, want a %T", name, err, found)
	}
	return found
}

// Equal requires deeply equal values.
func Equal[T any](t *testing.T, name string, got, want T) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Errorf("%s: got %v, want %v", name, got, want)
	}
}

// Error returns the error of a call that also has a result.
func Error[T any](_ T, err error) error { return err }
