package main

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"os"
	"path/filepath"
)

// encryptionWith returns a TLS configuration with the certificates in a directory, or nil if none is given.
// The client certificate is read for each connection, so a rotated one is used immediately.
func encryptionWith(directory string) (*tls.Config, error) {
	if directory == "" {
		return nil, nil
	}
	authority, err := os.ReadFile(filepath.Join(directory, "ca.crt"))
	if err != nil {
		return nil, err
	}
	authorities := x509.NewCertPool()
	if !authorities.AppendCertsFromPEM(authority) {
		return nil, errors.New("ca.crt holds no certificate")
	}
	own := func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		pair, err := tls.LoadX509KeyPair(
			filepath.Join(directory, "client.crt"), filepath.Join(directory, "client.key"))
		return &pair, err
	}
	return &tls.Config{RootCAs: authorities, GetClientCertificate: own}, nil
}
