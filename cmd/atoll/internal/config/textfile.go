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
	return c.SecretFile(name + "-file")
}

// SecretFile is like Secret for a key that names the file.
func (c *Config) SecretFile(name string) (string, error) {
	file := c.Text(name)
	if file == "" {
		return "", nil
	}
	data, err := ReadText(file)
	secret := strings.TrimSpace(string(data))
	if err == nil && secret == "" {
		err = fmt.Errorf("%s is empty", file)
	}
	if err != nil {
		return "", KeyError(name, err)
	}
	return secret, nil
}
