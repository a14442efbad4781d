package ctl

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// errNoDeviceFlow means that the person must sign in by the authorization code flow.
var errNoDeviceFlow = errors.New("the device flow can't be used")

const (
	slowDownStep    = 5 * time.Second // RFC 8628, section 3.5.
	pollFailuresMax = 4               // In a row. A node may restart while the person is at the provider.
)

// signInByDevice shows a code, and waits until the person has confirmed it at the provider.
func (a *adminCall) signInByDevice(ctx context.Context, options loginOptions) (none adminapi.Session, err error) {
	begun, err := callWithTimeout(ctx, a, func(ctx context.Context) (adminapi.BegunDeviceSignIn, error) {
		return a.client.BeginDeviceSignIn(ctx, adminapi.BeginDeviceSignIn{Issuer: options.issuer})
	})
	switch {
	case cli.HasCode(err, adminapi.CodeNotFound):
		return none, errNoDeviceFlow
	case cli.HasCode(err, adminapi.CodePrecondition), cli.HasCode(err, adminapi.CodeUnavailable):
		return none, a.skipDeviceFlow(err)
	case err != nil:
		return none, err
	}
	if err := a.showPage(options.browser, begun.URL); err != nil {
		return none, err
	}
	fmt.Fprintf(a.Stderr, "Enter or confirm the code %s there. If the provider shows an error, try --no-device.\n", cli.Escape(begun.UserCode))
	session, err := pollForSession(ctx, time.Duration(begun.IntervalMs)*time.Millisecond, func() (adminapi.PolledDeviceSignIn, error) {
		return callWithTimeout(ctx, a, func(ctx context.Context) (adminapi.PolledDeviceSignIn, error) {
			return a.client.PollDeviceSignIn(ctx, adminapi.PollDeviceSignIn{Issuer: begun.Issuer, DeviceCode: begun.DeviceCode})
		})
	})
	if cli.HasCode(err, adminapi.CodePrecondition) {
		return none, a.skipDeviceFlow(err)
	}
	return session, err
}

// skipDeviceFlow prints the reason, and returns errNoDeviceFlow.
func (a *adminCall) skipDeviceFlow(reason error) error {
	fmt.Fprintln(a.Stderr, "atoll: trying without the device flow:", cli.Escape(reason.Error()))
	return errNoDeviceFlow
}

// pollForSession calls poll until it returns a session or a refusal. The provider refuses a code that has expired.
func pollForSession(ctx context.Context, interval time.Duration, poll func() (adminapi.PolledDeviceSignIn, error)) (none adminapi.Session, err error) {
	deadline := time.Now().Add(loginWait)
	failures := 0
	for time.Now().Before(deadline) {
		if !retry.Sleep(ctx, max(interval, time.Second)<<failures) {
			return none, ctx.Err()
		}
		polled, err := poll()
		if err != nil {
			failures++
			if isFinalPollError(err) || failures == pollFailuresMax {
				return none, err
			}
			continue
		}
		if polled.Session != nil {
			return *polled.Session, nil
		}
		failures = 0
		if polled.SlowDown {
			interval += slowDownStep
		}
	}
	return none, fmt.Errorf("the sign-in was not finished within %.0f minutes", loginWait.Minutes())
}

func isFinalPollError(err error) bool {
	return cli.HasCode(err, adminapi.CodeUnauthorized) || cli.HasCode(err, adminapi.CodeForbidden) || cli.HasCode(err, adminapi.CodePrecondition)
}
