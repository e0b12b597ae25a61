package tigertally_test

import (
	"crypto"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"net"
	"testing"
	"time"

	"tigertally.example/tigertally"
	"tigertally.example/tigertally/internal/testnode"
)

func TestTheSignerRefusesWhatTheKeyCannotSign(t *testing.T) {
	var node recorder
	client, pins := scripted(t, node.failing(fields{})), vectors(t, "action-vectors.json", "thumbprints")
	p256 := tigertally.Key{PublicKey: pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: pins[0].PublicKey})}
	pss := tigertally.Key{PublicKey: pins[1].PublicKey, Scheme: tigertally.RSAPSS}
	pkcs1 := tigertally.Key{PublicKey: pins[1].PublicKey, Scheme: tigertally.RSAPKCS1}
	edwards := tigertally.Key{PublicKey: make([]byte, 32)}
	sign := func(key tigertally.Key, size int, opts crypto.SignerOpts) error {
		return errorOf(must(client.Signer(t.Context(), key)).Sign(nil, make([]byte, size), opts))
	}
	for name, err := range map[string]error{
		"SHA-1 with P-256":       sign(p256, 20, crypto.SHA1),
		"another hash":           sign(pkcs1, 32, crypto.SHA3_256),
		"a short digest":         sign(pkcs1, 32, crypto.SHA512),
		"PSS with a PKCS#1 key":  sign(pkcs1, 32, &rsa.PSSOptions{Hash: crypto.SHA256}),
		"PKCS#1 with a PSS key":  sign(pss, 32, crypto.SHA256),
		"another salt":           sign(pss, 32, &rsa.PSSOptions{Hash: crypto.SHA256, SaltLength: 20}),
		"Ed25519ph":              sign(edwards, 64, crypto.SHA512),
		"Ed25519ctx":             sign(edwards, 64, &ed25519.Options{Context: "a"}),
		"RSA without its scheme": errorOf(client.Signer(t.Context(), tigertally.Key{PublicKey: pins[1].PublicKey})),
		"a fixed request ID":     errorOf(client.Signer(t.Context(), p256, tigertally.WithRequestID(someID))),
	} {
		testnode.Fails[*tigertally.UsageError](t, name, err)
	}
	testnode.Equal(t, "calls", len(node.all()), 0)
}

func TestTheClusterSignsACertificateAndATLSHandshake(t *testing.T) {
	client, fixture := testnode.Cluster(t)
	for name, c := range map[string]struct {
		certificate x509.SignatureAlgorithm
		handshake   tls.SignatureScheme
		version     uint16
	}{
		"raw-p256":  {x509.ECDSAWithSHA384, tls.ECDSAWithP256AndSHA256, tls.VersionTLS13},
		"raw-p384":  {x509.ECDSAWithSHA512, tls.ECDSAWithP384AndSHA384, tls.VersionTLS13},
		"raw-2048":  {x509.SHA256WithRSA, tls.PKCS1WithSHA256, tls.VersionTLS12},
		"raw-pss":   {x509.SHA256WithRSAPSS, tls.PSSWithSHA256, tls.VersionTLS13},
		"raw-pkcs1": {x509.SHA384WithRSA, tls.PKCS1WithSHA256, tls.VersionTLS12},
		"fast":      {x509.PureEd25519, tls.Ed25519, tls.VersionTLS13},
	} {
		key := tigertally.Key{Name: name, PublicKey: fixture.Keys[name].SPKI, Scheme: fixture.Keys[name].Scheme}
		signer := must(client.Signer(t.Context(), key, tigertally.WithTimeout(5*time.Minute)))
		template := &x509.Certificate{
			DNSNames: []string{"shop.test"}, NotAfter: time.Now().Add(time.Hour), SignatureAlgorithm: c.certificate,
			IsCA: true, BasicConstraintsValid: true,
		}
		der := must(x509.CreateCertificate(rand.Reader, template, template, signer.Public(), signer))
		certificate, roots := must(x509.ParseCertificate(der)), x509.NewCertPool()
		testnode.Equal(t, name+": the certificate", certificate.CheckSignatureFrom(certificate), nil)
		roots.AddCert(certificate)

		identity := tls.Certificate{
			Certificate: [][]byte{der}, PrivateKey: signer, SupportedSignatureAlgorithms: []tls.SignatureScheme{c.handshake},
		}
		near, far := net.Pipe()
		server := tls.Server(far, &tls.Config{
			Certificates: []tls.Certificate{identity}, MaxVersion: c.version, SessionTicketsDisabled: true,
		})
		served := make(chan error)
		go func() { served <- server.Handshake() }()
		testnode.Equal(t, name+": the client", tls.Client(near, &tls.Config{RootCAs: roots, ServerName: "shop.test"}).Handshake(), nil)
		near.Close()
		testnode.Equal(t, name+": the server", <-served, nil)
	}
}
