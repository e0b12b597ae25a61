// Makes one call with Vault's Go client for each line of input. vault_callers.py describes the lines.
package main

import (
	"encoding/json"
	"errors"
	"log"
	"os"

	"github.com/hashicorp/vault/api"
)

type object = map[string]any

type call struct {
	Verb    string
	Path    string
	Body    object
	WrapTTL string `json:"wrap_ttl"`
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func send(client *api.Client, c call) (*api.Secret, error) {
	client.SetWrappingLookupFunc(func(string, string) string { return c.WrapTTL })
	switch c.Verb {
	case "status":
		sealed := must(client.Sys().SealStatus()).Sealed || must(client.Sys().Health()).Sealed
		return &api.Secret{Data: object{"sealed": sealed}}, nil
	case "login":
		token := must(client.Auth().Token().LookupSelf())
		return &api.Secret{Data: object{"id": must(token.TokenID())}}, nil
	case "list":
		return client.Logical().List(c.Path)
	case "read":
		return client.Logical().Read(c.Path)
	default:
		return client.Logical().Write(c.Path, c.Body)
	}
}

func answer(secret *api.Secret, err error) object {
	var refusal *api.ResponseError
	if errors.As(err, &refusal) {
		return object{"status": refusal.StatusCode}
	}
	return object{"status": 200, "data": must(secret, err).Data}
}

func main() {
	client := must(api.NewClient(nil))
	for input := json.NewDecoder(os.Stdin); input.More(); {
		var c call
		if err := input.Decode(&c); err != nil {
			log.Fatal(err)
		}
		must(os.Stdout.Write(append(must(json.Marshal(answer(send(client, c)))), '\n')))
	}
}
