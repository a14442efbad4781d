package config

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// DecodeText strips a byte-order mark, and converts UTF-16 text that has one to UTF-8. Input without the mark is
// unchanged.
func DecodeText(r io.Reader) io.Reader {
	return transform.NewReader(r, unicode.BOMOverride(transform.Nop))
}

// ReadText reads a file that may have been saved by a text editor, and applies DecodeText.
func ReadText(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(DecodeText(f))
}

// TrimLineEnds removes what a value gains when it is saved to a file and read back: a byte-order mark and line ends.
func TrimLineEnds(s string) string { return strings.Trim(strings.TrimPrefix(s, "\ufeff"), "\r\n") }

// parseFromFile is like Parse, for a value that may have been filled in from a file, such as a Kubernetes Secret.
func (k Key) parseFromFile(raw any) (any, error) {
	text, ok := raw.(string)
	trimmed := TrimLineEnds(text)
	switch {
	case !ok || trimmed == text:
		return k.Parse(raw)
	case k.secret && trimmed == "" && k.Name != "join-token":
		// Taking it for unset would silently turn a feature off. A node that needs a join token says so itself.
		return nil, errors.New("the value is a blank line: give the secret, or leave the setting unset")
	case k.Name == dataDirKey:
		if _, err := os.Stat(text); err == nil { // A node that has its data there must not start empty.
			return text, nil
		}
	}
	return k.Parse(trimmed)
}

// StripPath removes the operation and the path from a file error, for callers whose message already names the path.
func StripPath(err error) error {
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		return e.Err
	}
	return err
}

// Secret returns the value of a key, or else the content of the file that the key NAME-file names, without surrounding
// white space. It returns "" if neither is set. An empty file is an error, so that it can't silently turn a feature
// off.
func (c *Config) Secret(name string) (string, error) {
	if s := c.Text(name); s != "" {
		return s, nil
	}
	return c.ReadSecretFile(name + "-file")
}

// ReadSecretFile is like Secret for a key that names the file.
func (c *Config) ReadSecretFile(name string) (string, error) {
	file := c.Text(name)
	if file == "" {
		return "", nil
	}
	secret, err := ReadSecret(file)
	if err != nil {
		return "", KeyError(name, err)
	}
	return secret, nil
}

// ReadSecret returns a file's content without surrounding white space. An empty file is an error.
func ReadSecret(file string) (string, error) {
	data, err := ReadText(file)
	secret := strings.TrimSpace(string(data))
	if err == nil && secret == "" {
		err = fmt.Errorf("%s is empty", file)
	}
	return secret, err
}

// Reread returns the values that the same flags and environment would give with the config file's current content.
func (c *Config) Reread() (*Config, error) {
	if info, err := os.Stat(c.Text(FileKey)); err == nil && !info.Mode().IsRegular() { // A pipe can be read only once.
		return c, nil
	}
	return Load(c.flags, c.environ)
}
