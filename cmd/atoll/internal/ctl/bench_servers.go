package ctl

import (
	"crypto/tls"
	"fmt"
	"strings"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/cmd/atoll/internal/config"
)

// benchTarget is a server that "atoll bench" measures.
type benchTarget struct {
	addr, token string
	tokens      []string    // One for each namespace; nil if all connections use token.
	tls         *tls.Config // nil without TLS.
}

// findServers sets f.servers, and reads the files that their flags name.
func (f *benchFlags) findServers(conf *config.Config) error {
	for _, s := range []struct {
		flag, addr, token, file string
		tls                     bool
	}{{"--a", f.a, f.tokenA, f.tokensA, f.tlsA}, {"--b", f.b, f.tokenB, f.tokensB, f.tlsB}} {
		if s.addr == "" {
			continue
		}
		server := benchTarget{addr: s.addr, token: s.token}
		var err error
		if s.tls {
			if server.tls, err = cli.ClientTLS(conf); err != nil {
				return err
			}
		}
		if s.file != "" {
			if s.token != "" {
				return fmt.Errorf("%s-token and %[1]s-tokens can't be combined", s.flag)
			}
			if server.tokens, err = readTokens(s.file, f.namespaces); err != nil {
				return fmt.Errorf("%s-tokens: %w", s.flag, err)
			}
		}
		f.servers = append(f.servers, server)
	}
	return nil
}

// readTokens returns the first n lines of a file that are not empty.
func readTokens(file string, n int) ([]string, error) {
	text, err := config.ReadText(file)
	if err != nil {
		return nil, err
	}
	tokens := strings.FieldsFunc(string(text), func(r rune) bool { return r == '\r' || r == '\n' })
	if len(tokens) < n {
		return nil, fmt.Errorf("%s has %d tokens, but --namespaces is %d", file, len(tokens), n)
	}
	return tokens[:n], nil
}
