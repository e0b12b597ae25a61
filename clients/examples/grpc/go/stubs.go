// Package agent generates the agent's stubs into the folder v1. The example is sign.go.
package agent

//go:generate buf generate

// The stubs need these modules. The imports keep them in go.mod while the stubs do not exist.
import (
	_ "google.golang.org/grpc"
	_ "google.golang.org/protobuf/proto"
)
