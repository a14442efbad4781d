package transfer

import (
	"cmp"
	"crypto/tls"
	"fmt"
	"strings"

	"github.com/spf13/pflag"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/rpc/tlsfiles"
)

// serverAccess holds the flags with the credentials for an import's source, or for an export's target.
type serverAccess struct {
	side             string // The prefix of the flags' names.
	passwordVariable string

	ca, cert, key, passwordFile string
}

func (s *serverAccess) register(flags *pflag.FlagSet, side, passwordVariable string) {
	s.side = side
	s.passwordVariable = passwordVariable
	flags.StringVar(&s.passwordFile, side+"-password-file", "", "file with the "+side+"'s password (default: the password in the address, or "+passwordVariable+")")
	flags.StringVar(&s.ca, side+"-ca", "", "PEM file of the CAs that verify the "+side+"'s certificate (default: the system's CAs)")
	flags.StringVar(&s.cert, side+"-cert", "", "PEM file of the client certificate to offer to the "+side+", which Redis demands by default")
	flags.StringVar(&s.key, side+"-key", "", "PEM file of that certificate's private key (default: the certificate's file)")
}

func (s *serverAccess) isSet() bool { return s.ca+s.cert+s.key+s.passwordFile != "" }

// address parses the server's address, and looks up its password.
func (s *serverAccess) address(c *config.Config, text string, parse func(string, *tls.Config) (importer.Address, error)) (a importer.Address, err error) {
	var private *tls.Config
	if s.ca != "" {
		if private, err = cli.TrustCAFile(s.ca); err != nil {
			return a, fmt.Errorf("--%s-ca: %w", s.side, err)
		}
	}
	if a, err = parse(text, private); err != nil {
		return a, err
	}
	if err := s.offerCertificate(a.TLS); err != nil {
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

// offerCertificate adds the client certificate to settings, which are nil without TLS.
func (s *serverAccess) offerCertificate(settings *tls.Config) error {
	switch {
	case s.cert == "" && s.key == "":
		return nil
	case s.cert == "":
		return fmt.Errorf("--%s-key needs --%[1]s-cert", s.side)
	case settings == nil:
		return fmt.Errorf("--%s-cert needs an address with TLS, which begins with rediss:// or kvrockss://", s.side)
	}
	cert, err := config.ReadText(s.cert)
	if err != nil {
		return fmt.Errorf("--%s-cert: %w", s.side, err)
	}
	key, err := config.ReadText(cmp.Or(s.key, s.cert))
	if err != nil {
		return fmt.Errorf("--%s-key: %w", s.side, err)
	}
	pair, err := tls.X509KeyPair(tlsfiles.CleanPEM(cert), tlsfiles.CleanPEM(key))
	if err != nil {
		return fmt.Errorf("--%s-cert and --%[1]s-key: %w", s.side, err)
	}
	settings.Certificates = []tls.Certificate{pair}
	return nil
}
