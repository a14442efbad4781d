package transfer

import (
	"crypto/tls"
	"fmt"
	"strings"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/datanode/importer"
)

// serverAccess says where to find the CAs and the password of an import's source, or of an export's target.
type serverAccess struct {
	side  string // The prefix of the flags' names.
	parse func(text string, private *tls.Config) (importer.Address, error)

	ca, passwordFile, passwordVariable string
}

// address parses the server's address, and looks up its password.
func (s serverAccess) address(c *config.Config, text string) (a importer.Address, err error) {
	var private *tls.Config
	if s.ca != "" {
		if private, err = cli.TrustCAFile(s.ca); err != nil {
			return a, fmt.Errorf("--%s-ca: %w", s.side, err)
		}
	}
	if a, err = s.parse(text, private); err != nil {
		return a, err
	}
	a.Machine = c.Machine
	if password := config.TrimLineEnds(c.Getenv(s.passwordVariable)); password != "" {
		a.Password = password
	}
	if s.passwordFile != "" {
		data, err := config.ReadText(s.passwordFile)
		if err != nil {
			return a, fmt.Errorf("--%s-password-file: %w", s.side, err)
		}
		a.Password = strings.TrimRight(string(data), "\r\n")
	}
	return a, nil
}
