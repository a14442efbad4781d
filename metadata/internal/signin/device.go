package signin

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"golang.org/x/oauth2"

	"github.com/atolldb/atoll/rpc/adminapi"
)

// The device flow is that of RFC 8628. The command line keeps the device code and polls, and a node passes each poll on with the
// client's secret. The calls of package oauth2 don't fit: DeviceAuth ignores its context and doesn't authenticate the client, and
// DeviceAccessToken blocks until the person has answered.

var (
	// ErrNoDeviceFlow means that the provider announces no endpoint for the device flow.
	ErrNoDeviceFlow = errors.New("the identity provider has no device flow")
	// ErrDeviceFlowRefused means that the provider has the device flow, but not for Atoll's client. Entra says so only at the last poll.
	ErrDeviceFlowRefused = errors.New("the identity provider doesn't let Atoll's client use the device flow")
	// ErrPending means that the person has not confirmed the code yet.
	ErrPending = errors.New("the sign-in is not confirmed yet")
	// ErrSlowDown means that the client must poll less often.
	ErrSlowDown = errors.New("the sign-in is polled too often")
)

const (
	deviceGrant = "urn:ietf:params:oauth:grant-type:device_code"

	pollSecondsDefault = 5 // RFC 8628, section 3.2.
	pollSecondsMax     = 300
)

// oauthError is a refusal by one of the provider's endpoints.
type oauthError struct {
	Code        string `json:"error"`
	Description string `json:"error_description"`
}

func (e *oauthError) Error() string { return fmt.Sprintf("%.64q %.200q", e.Code, e.Description) }

// BeginDevice asks the provider for a code that the person confirms in any browser.
func (p *Provider) BeginDevice(ctx context.Context) (none adminapi.BegunDeviceSignIn, err error) {
	d, err := p.beginDeviceExchange(ctx)
	if err != nil {
		return none, err
	}
	defer p.endExchange()
	ctx, cancel := context.WithTimeout(ctx, p.Timeout)
	defer cancel()
	body, err := p.postAsClient(ctx, d, d.DeviceURL, url.Values{"scope": {strings.Join(p.oauth(d, "").Scopes, " ")}})
	if refusal, ok := errors.AsType[*oauthError](err); ok {
		return none, fmt.Errorf("%w: %w", ErrDeviceFlowRefused, refusal)
	}
	if err != nil {
		return none, p.unavailable(err)
	}
	var answer oauth2.DeviceAuthResponse
	if json.Unmarshal(body, &answer) != nil || answer.DeviceCode == "" || answer.UserCode == "" {
		return none, p.unavailable(errors.New("its answer lacks a valid device_code or user_code"))
	}
	page := cmp.Or(answer.VerificationURIComplete, answer.VerificationURI)
	if err := p.checkEndpoint(page); err != nil {
		return none, p.unavailable(err)
	}
	if answer.Interval <= 0 {
		answer.Interval = pollSecondsDefault
	}
	return adminapi.BegunDeviceSignIn{
		Issuer: p.Name, URL: page, UserCode: answer.UserCode, DeviceCode: answer.DeviceCode, IntervalMs: 1000 * min(answer.Interval, pollSecondsMax),
	}, nil
}

// PollDevice asks the provider once whether the person has confirmed the code of BeginDevice. Until then it returns ErrPending or
// ErrSlowDown.
func (p *Provider) PollDevice(ctx context.Context, deviceCode string) (*Identity, error) {
	d, err := p.beginDeviceExchange(ctx)
	if err != nil {
		return nil, err
	}
	defer p.endExchange()
	ctx, cancel := context.WithTimeout(ctx, p.Timeout)
	defer cancel()
	body, err := p.postAsClient(ctx, d, d.TokenURL, url.Values{"grant_type": {deviceGrant}, "device_code": {deviceCode}})
	if refusal, ok := errors.AsType[*oauthError](err); ok {
		return nil, pollError(refusal)
	}
	if err != nil {
		return nil, p.unavailable(err)
	}
	var granted grantedTokens
	if err := json.Unmarshal(body, &granted); err != nil {
		return nil, p.unavailable(err)
	}
	if granted.ID == "" { // RFC 8628 extends OAuth, and so doesn't promise one.
		return nil, fmt.Errorf("%w: it has sent no ID token", ErrDeviceFlowRefused)
	}
	return p.identify(ctx, d, granted, "")
}

func pollError(refusal *oauthError) error {
	switch refusal.Code {
	case "authorization_pending":
		return ErrPending
	case "slow_down":
		return ErrSlowDown
	case "invalid_client", "unauthorized_client", "unsupported_grant_type":
		return fmt.Errorf("%w: %w", ErrDeviceFlowRefused, refusal)
	}
	return fmt.Errorf("the provider has refused the code: %w", refusal)
}

// beginDeviceExchange is beginExchange for the device flow. Anybody can begin and poll without ever failing, so this flow gets
// only half of the limits.
func (p *Provider) beginDeviceExchange(ctx context.Context) (*discovery, error) {
	d, err := p.discover(ctx)
	if err != nil {
		return nil, err
	}
	if d.DeviceURL == "" {
		return nil, ErrNoDeviceFlow
	}
	if p.Busy() {
		return nil, fmt.Errorf("%w: too many sign-ins are in progress on this node", ErrUnavailable)
	}
	return d, p.beginExchange()
}

// postAsClient sends a form with the client's credentials. They go into the form if the provider announces that method, since some
// device endpoints ignore the header. A provider may still require the header of this particular client.
func (p *Provider) postAsClient(ctx context.Context, d *discovery, endpoint string, form url.Values) ([]byte, error) {
	if p.ClientSecret != "" && !slices.Contains(d.AuthMethods, "client_secret_post") {
		return p.post(ctx, endpoint, form, oauth2.AuthStyleInHeader)
	}
	body, err := p.post(ctx, endpoint, form, oauth2.AuthStyleInParams)
	refusal, refused := errors.AsType[*oauthError](err)
	if !refused || refusal.Code != "invalid_client" || p.ClientSecret == "" {
		return body, err
	}
	body, err = p.post(ctx, endpoint, form, oauth2.AuthStyleInHeader)
	if second, ok := errors.AsType[*oauthError](err); ok && second.Code == "invalid_grant" { // The first attempt may have used up the code.
		return nil, refusal
	}
	return body, err
}

// post returns the body of the provider's answer to a form. A refusal is an *oauthError.
func (p *Provider) post(ctx context.Context, endpoint string, form url.Values, style oauth2.AuthStyle) ([]byte, error) {
	form = maps.Clone(form)
	form.Set("client_id", p.ClientID)
	if style == oauth2.AuthStyleInParams && p.ClientSecret != "" {
		form.Set("client_secret", p.ClientSecret)
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, endpoint, strings.NewReader(form.Encode()))
	if err := cmp.Or(p.checkEndpoint(endpoint), err); err != nil {
		return nil, err
	}
	request.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	request.Header.Set("Accept", "application/json")
	if style == oauth2.AuthStyleInHeader {
		request.SetBasicAuth(url.QueryEscape(p.ClientID), url.QueryEscape(p.ClientSecret))
	}
	response, err := p.client.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil {
		return nil, err
	}
	refusal := &oauthError{}
	_ = json.Unmarshal(body, refusal) // After an error the code is empty.
	if refusal.Code != "" && response.StatusCode < http.StatusInternalServerError {
		return nil, refusal
	}
	if response.StatusCode != http.StatusOK {
		return nil, statusError(response.StatusCode)
	}
	return body, nil
}
