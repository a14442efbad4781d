package adminapi

import (
	"context"
	"net/http"
)

// The paths of a sign-in by the device flow of RFC 8628. They need no token.
const (
	BeginDeviceSignInPath = "/sign-in/device/begin"
	PollDeviceSignInPath  = "/sign-in/device/poll"
)

// BeginDeviceSignIn is a request to begin the device flow.
type BeginDeviceSignIn struct {
	Issuer string `json:"issuer,omitempty" maxLength:"1024" doc:"as in begin-sign-in"`
}

// BegunDeviceSignIn is the response to BeginDeviceSignIn.
type BegunDeviceSignIn struct {
	Issuer     string `json:"issuer,omitempty" doc:"the issuer's name; absent for oidc-issuer"`
	URL        string `json:"url" doc:"the provider's page, to be opened in a browser on any machine"`
	UserCode   string `json:"user_code" doc:"the code that the person enters or confirms on that page"`
	DeviceCode string `json:"device_code" doc:"keep it secret until the sign-in is finished"`
	IntervalMs int64  `json:"interval_ms" doc:"how long to wait before each poll"`
}

// PollDeviceSignIn asks whether the person has confirmed a sign-in.
type PollDeviceSignIn struct {
	Issuer     string `json:"issuer,omitempty" maxLength:"1024" doc:"as in the response to begin-device-sign-in"`
	DeviceCode string `json:"device_code" minLength:"1" maxLength:"4096" doc:"as in the response to begin-device-sign-in"`
}

// PolledDeviceSignIn is the response to PollDeviceSignIn.
type PolledDeviceSignIn struct {
	Session  *Session `json:"session,omitempty" doc:"absent until the person has confirmed the sign-in"`
	SlowDown bool     `json:"slow_down,omitempty" doc:"true if the client must add 5 seconds to its interval"`
}

// BeginDeviceSignIn returns a code for the person to confirm. It fails with CodeNotFound if the node or the provider has no device
// flow, and with CodePrecondition if the provider doesn't let Atoll's client use it.
func (c *Client) BeginDeviceSignIn(ctx context.Context, in BeginDeviceSignIn) (BegunDeviceSignIn, error) {
	return call[BegunDeviceSignIn](ctx, c, http.MethodPost, at(BeginDeviceSignInPath), in)
}

// PollDeviceSignIn returns a session once the person has confirmed the code. It fails like BeginDeviceSignIn and FinishSignIn, and
// with CodeUnauthorized if the person has declined or the code has expired.
func (c *Client) PollDeviceSignIn(ctx context.Context, in PollDeviceSignIn) (PolledDeviceSignIn, error) {
	return call[PolledDeviceSignIn](ctx, c, http.MethodPost, at(PollDeviceSignInPath), in)
}
