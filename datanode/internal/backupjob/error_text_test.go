package backupjob

import (
	"errors"
	"fmt"
	"testing"
)

func TestErrorTextIsOneLine(t *testing.T) {
	expired := errors.New("the credentials have expired")
	for want, err := range map[string]error{
		"store the log: the credentials have expired":            errors.Join(expired, expired),
		"store the log: the credentials have expired; disk full": errors.Join(expired, errors.New("disk full")),
	} {
		if got := backupErrorText(fmt.Errorf("store the log: %w", err)); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
