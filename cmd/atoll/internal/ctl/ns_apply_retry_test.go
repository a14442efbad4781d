package ctl

import (
	"context"
	"errors"
	"testing"

	"github.com/spf13/pflag"

	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/rpc/adminapi"
)

func TestRefusedRetryLeavesTheOutcomeUnknown(t *testing.T) {
	settings, err := config.Load(pflag.NewFlagSet("", pflag.ContinueOnError), nil)
	if err != nil {
		t.Fatal(err)
	}
	refusal := errors.New("no leader")
	for _, c := range []struct {
		answers []error
		unknown bool
	}{
		{answers: []error{refusal}},
		{answers: []error{adminapi.ErrMaybe, nil}},
		{answers: []error{adminapi.ErrMaybe, refusal}, unknown: true},
	} {
		attempts := 0
		send := func(context.Context, ...adminapi.Option) (adminapi.Change, error) {
			attempts++
			return adminapi.Change{}, c.answers[attempts-1]
		}
		call := &adminCall{Config: settings}
		_, err := call.sendWithRetries(t.Context(), applyRequest{send: send})
		if errors.Is(err, adminapi.ErrMaybe) != c.unknown {
			t.Errorf("after %v, the error is %v", c.answers, err)
		}
	}
}
