version: v2
inputs:
  - directory: ../../../../tools/agent/proto
plugins:
  - local: [go, tool, protoc-gen-go]
    out: .
    opt: module=tigertally.example/agent
  - local: [go, tool, protoc-gen-go-grpc]
    out: .
    opt: module=tigertally.example/agent
