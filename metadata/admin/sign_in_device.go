package admin

import (
	"context"
	"errors"

	"github.com/atolldb/atoll/metadata/internal/signin"
	"github.com/atolldb/atoll/rpc/adminapi"
)

type beginDeviceSignInInput struct{ Body adminapi.BeginDeviceSignIn }

func (a *api) beginDeviceSignIn(ctx context.Context, in *beginDeviceSignInInput) (*reply[adminapi.BegunDeviceSignIn], error) {
	provider, err := a.providerForSignIn(in.Body.Issuer)
	if err != nil {
		return nil, err
	}
	begun, err := provider.BeginDevice(ctx)
	if err != nil {
		return nil, a.signInProblem(ctx, err)
	}
	return &reply[adminapi.BegunDeviceSignIn]{begun}, nil
}

type pollDeviceSignInInput struct{ Body adminapi.PollDeviceSignIn }

func (a *api) pollDeviceSignIn(ctx context.Context, in *pollDeviceSignInInput) (*reply[adminapi.PolledDeviceSignIn], error) {
	provider, err := a.providerForSignIn(in.Body.Issuer)
	if err != nil {
		return nil, err
	}
	var out adminapi.PolledDeviceSignIn
	identity, err := provider.PollDevice(ctx, in.Body.DeviceCode)
	switch {
	case errors.Is(err, signin.ErrPending):
	case errors.Is(err, signin.ErrSlowDown):
		out.SlowDown = true
	case err != nil:
		return nil, a.signInProblem(ctx, err)
	default:
		out.Session, err = a.beginSession(ctx, provider, identity)
		if err != nil {
			return nil, err
		}
	}
	return &reply[adminapi.PolledDeviceSignIn]{out}, nil
}
