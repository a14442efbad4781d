package cli

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"time"

	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/internal/base/units"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atomicfile"
)

// ErrLoginNotForRedis means that a command needs a token for a Redis connection, and has only a sign-in.
var ErrLoginNotForRedis = errors.New("a sign-in works only in the admin API, and a Redis connection needs a token: set --token")

// LoginPath returns the file with the session for admin-addr. Each address has its own, so that a session is never sent
// to another cluster, or without the TLS with which it was begun.
func LoginPath(c *config.Config) (string, error) {
	client, err := adminapi.NewClient(c.Text("admin-addr"), "")
	if err != nil {
		return "", err
	}
	dir, err := userConfigDir(c)
	if err != nil {
		return "", fmt.Errorf("find the directory for sessions: %w", err)
	}
	return filepath.Join(dir, "atoll", "sessions", url.QueryEscape(client.BaseURL())+".json"), nil
}

// userConfigDir is [os.UserConfigDir] for the command's environment.
func userConfigDir(c *config.Config) (string, error) {
	home, chosen := c.Getenv("HOME"), c.Getenv("XDG_CONFIG_HOME")
	switch {
	case runtime.GOOS == "darwin" && home == "":
		return "", errors.New("$HOME is not defined")
	case runtime.GOOS == "darwin":
		return filepath.Join(home, "Library", "Application Support"), nil
	case filepath.IsAbs(chosen):
		return chosen, nil
	case chosen != "":
		return "", errors.New("path in $XDG_CONFIG_HOME is relative")
	case home == "":
		return "", errors.New("neither $XDG_CONFIG_HOME nor $HOME are defined")
	}
	return filepath.Join(home, ".config"), nil
}

// HasLogin reports whether atoll login has stored a session for admin-addr, even one that has expired.
func HasLogin(c *config.Config) bool {
	path, err := LoginPath(c)
	if err == nil {
		_, err = os.Stat(path)
	}
	return err == nil
}

// SaveLogin stores a session in a file that only the user can read.
func SaveLogin(path string, session adminapi.Session) error {
	data, err := json.Marshal(session)
	if err == nil {
		err = os.MkdirAll(filepath.Dir(path), 0o700)
	}
	if err == nil {
		err = atomicfile.Write(path, data)
	}
	if err != nil {
		return fmt.Errorf("store the session: %w", err)
	}
	return nil
}

// ReadLogin returns the session that SaveLogin has stored.
func ReadLogin(path string) (session adminapi.Session, err error) {
	data, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(data, &session)
	}
	return session, err
}

// BearerToken returns the credential for the admin API: the "token" setting, or else the session of atoll login, or else
// AdminToken. An expired session is an error, so that a person doesn't go on as the admin token without noticing.
func BearerToken(c *config.Config) (string, error) {
	if c.Text("token") != "" || hasEmptyTokenFlag(c) || !HasLogin(c) {
		return AdminToken(c)
	}
	path, _ := LoginPath(c) // HasLogin has checked it.
	session, err := ReadLogin(path)
	if err != nil {
		return "", fmt.Errorf("read the session in %s: %w; run atoll login", path, config.StripPath(err))
	}
	if !session.ExpiresAt.After(time.Now()) {
		return "", fmt.Errorf("the session of %s expired at %s: run atoll login, or atoll logout to use a token again", session.Name, units.FormatTime(session.ExpiresAt))
	}
	return session.Token, nil
}

// ExplainEndedLogin adds advice to an error that says that the stored session is no longer accepted.
func ExplainEndedLogin(c *config.Config, err error) error {
	if HasCode(err, adminapi.CodeUnauthorized) && c.Text("token") == "" && HasLogin(c) {
		return fmt.Errorf("%w; run atoll login", err)
	}
	return err
}

// IsOnlyForAPI reports whether a bearer token is a session, or a token of an identity provider. It is not sent to data nodes.
// A chosen secret may look like a JWT too, so a short one counts only if it names a public-key algorithm.
func IsOnlyForAPI(token string) bool {
	encoded, _, _ := strings.Cut(token, ".")
	text, _ := base64.RawURLEncoding.DecodeString(encoded) // After an error, the text is not the JSON of a header.
	var header struct{ Alg string }
	isJWT := json.Unmarshal(text, &header) == nil && header.Alg != "" && !strings.HasPrefix(header.Alg, "HS")
	return isJWT || strings.HasPrefix(token, adminapi.SessionPrefix) || len(token) > adminapi.SecretBytesMax
}
