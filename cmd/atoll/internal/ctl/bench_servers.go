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

// loadTargets sets f.servers, and reads the files that their flags name.
func (f *benchFlags) loadTargets(conf *config.Config) error {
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
			if server.tokens, err = f.readTokens(s.file); err != nil {
				return fmt.Errorf("%s-tokens: %w", s.flag, err)
			}
		}
		f.servers = append(f.servers, server)
	}
	return nil
}

// readTokens returns a token for each namespace, from the first lines of a file that are not blank.
func (f *benchFlags) readTokens(file string) ([]string, error) {
	text, err := config.ReadText(file)
	if err != nil { // The name may be a token that was given by mistake.
		return nil, fmt.Errorf("read the file: %w", config.StripPath(err))
	}
	var tokens []string
	numbers := map[string]int{}
	for line := range strings.Lines(string(text)) {
		token := strings.TrimSpace(line)
		if token == "" {
			continue
		}
		tokens = append(tokens, token)
		if first, ok := numbers[token]; ok {
			return nil, fmt.Errorf("token %d in %s repeats token %d", len(tokens), file, first)
		}
		numbers[token] = len(tokens)
	}
	switch {
	case len(tokens) < f.namespaces:
		return nil, fmt.Errorf("%s has %d tokens, but --namespaces is %d", file, len(tokens), f.namespaces)
	case len(tokens) > 1 && !f.isSet("namespaces"):
		return nil, fmt.Errorf("%s has %d tokens: say with --namespaces how many to use", file, len(tokens))
	}
	return tokens[:f.namespaces], nil
}
