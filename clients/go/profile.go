package tigertally

import (
	"bytes"
	"cmp"
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"io"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"unicode/utf8"

	"github.com/BurntSushi/toml"
)

const (
	// A key has at most this many share holders.
	endpointsMax = 16
	// Profiles, certificates and keys have a few kilobytes.
	fileMaxBytes = 256 * 1024
)

var rosterName = regexp.MustCompile(`^[!-~]+$`)

// Profile is a client's identity and the endpoints of the nodes. Read it with [LoadProfile], or fill it in.
type Profile struct {
	Tenant, Client, Cluster string
	// Endpoints are URLs such as "https://127.0.0.1:7101".
	Endpoints []string
	// CA, Cert and Key are the cluster's CA certificate and the client's TLS identity, in PEM.
	CA, Cert []byte
	Key      Secret
	// IntentKey is the content of a file from `tally keyfile new`. Without it, the client can only read.
	IntentKey Secret

	// A closure keeps the signer's fields out of logs.
	intentSigner func() crypto.Signer
	// readTLS reads CA, Cert and Key from their files.
	readTLS func(*Profile) error
}

// LoadProfile reads the profile.toml that `tally` reads, and the files that it names. An empty path selects
// $TALLY_PROFILE, and then client/profile.toml.
func LoadProfile(path string) (Profile, error) {
	given := cmp.Or(path, os.Getenv("TALLY_PROFILE"))
	path = cmp.Or(given, "client/profile.toml")
	if _, err := os.Stat(path); given == "" && err != nil {
		return Profile{}, usage("cannot read %s; set TALLY_PROFILE to the path of the client's profile", path)
	}
	text, err := readFile(path, false)
	if err != nil {
		return Profile{}, err
	}
	if !utf8.Valid(text) || bytes.ContainsRune(text, 0) {
		return Profile{}, usage("%s is not UTF-8 text; save it as UTF-8", path)
	}
	var file struct {
		Tenant, Client, Cluster, CA, Cert, Key string
		IntentKey                              string `toml:"intent_key"`
		Endpoints                              []string
	}
	found, err := toml.Decode(string(text), &file)
	if err != nil {
		return Profile{}, usage("%s is not a profile: %v", path, err)
	}
	if unknown := found.Undecoded(); len(unknown) > 0 {
		return Profile{}, usage("%s: unknown field `%s`", path, unknown[0])
	}
	for _, name := range []string{"tenant", "client", "cluster", "endpoints", "ca", "cert", "key"} {
		if !found.IsDefined(name) {
			return Profile{}, usage("%s: `%s` is missing", path, name)
		}
	}
	folder, err := filepath.Abs(filepath.Dir(path))
	if err != nil {
		return Profile{}, usage("cannot resolve %s: %v", path, err)
	}
	read := func(name string, isSecret bool) ([]byte, error) {
		if name == "" {
			return nil, nil
		}
		if !filepath.IsAbs(name) {
			name = filepath.Join(folder, name)
		}
		return readFile(name, isSecret)
	}
	profile := Profile{Tenant: file.Tenant, Client: file.Client, Cluster: file.Cluster, Endpoints: file.Endpoints}
	profile.readTLS = func(into *Profile) (err error) {
		if into.CA, err = read(file.CA, false); err != nil {
			return err
		}
		if into.Cert, err = read(file.Cert, false); err != nil {
			return err
		}
		key, err := read(file.Key, true)
		into.Key = NewSecret(key)
		return err
	}
	if err := profile.readTLS(&profile); err != nil {
		return profile, err
	}
	intentKey, err := read(file.IntentKey, true)
	profile.IntentKey = NewSecret(intentKey)
	return profile, err
}

func readFile(path string, isSecret bool) ([]byte, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, usage("cannot %v", err)
	}
	defer file.Close()
	// Check the open file, because the path could refer to another file by now.
	info, err := file.Stat()
	if err != nil {
		return nil, usage("cannot %v", err)
	}
	if isSecret && !isPrivate(info) {
		return nil, usage("%s holds a private key but has mode %04o; run: chmod 0400 %[1]s", path, info.Mode().Perm())
	}
	content, err := io.ReadAll(io.LimitReader(file, fileMaxBytes+1))
	if err != nil {
		return nil, usage("cannot %v", err)
	}
	if len(content) > fileMaxBytes {
		return nil, usage("%s is larger than 256 KiB, so it is not a profile, a certificate or a key", path)
	}
	return bytes.TrimPrefix(content, []byte("\ufeff")), nil
}

// validate checks the names and the endpoints, and returns the TLS configuration.
func (p Profile) validate() (*tls.Config, error) {
	if !rosterName.MatchString(p.Tenant) || !rosterName.MatchString(p.Client) || !rosterName.MatchString(p.Cluster) {
		return nil, usage("the profile's `tenant`, `client` and `cluster` must be ASCII names from roster.toml")
	}
	isValid := len(p.Endpoints) > 0 && len(p.Endpoints) <= endpointsMax
	for _, endpoint := range p.Endpoints {
		parsed, err := url.Parse(endpoint)
		isValid = isValid && err == nil && parsed.Host != "" && parsed.Host == address(endpoint) && parsed.Scheme == "https"
	}
	if !isValid {
		return nil, usage("the profile's `endpoints` must be 1 to %d URLs such as https://127.0.0.1:7101", endpointsMax)
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(p.CA) {
		return nil, usage("the profile's `ca` has no certificate; it must be PEM, saved as ASCII or UTF-8")
	}
	identity, err := tls.X509KeyPair(p.Cert, p.Key.Bytes())
	if err != nil {
		return nil, usage("the profile's `cert` and `key` must be a TLS identity in PEM, saved as ASCII or UTF-8: %v", err)
	}
	return &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{identity}, MinVersion: tls.VersionTLS13}, nil
}

// address returns the host and port of an endpoint.
func address(endpoint string) string {
	return strings.TrimSuffix(strings.TrimPrefix(endpoint, "https://"), "/")
}
