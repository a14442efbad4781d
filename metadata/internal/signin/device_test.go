package signin

import (
	"fmt"
	"io"
	"net/http"
	"testing"
	"time"

	"github.com/atolldb/atoll/internal/testkit/oidctest"
)

func newDeviceClient(t *testing.T) *client {
	c := newClient(t)
	c.standIn.OfferDeviceFlow()
	return c
}

func (c *client) poll(code string) error {
	_, err := c.PollDevice(c.t.Context(), code)
	return err
}

// answerPosts makes the provider give one answer to all forms that have a field.
func (c *client) answerPosts(field string, status int, body string) {
	c.standIn.Intercept(func(w http.ResponseWriter, r *http.Request) bool {
		if r.PostFormValue(field) == "" {
			return false
		}
		w.WriteHeader(status)
		io.WriteString(w, body)
		return true
	})
}

func TestDeviceFlow(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newDeviceClient(t)
		for _, requiresHeader := range []bool{false, true} {
			if requiresHeader {
				c.answerPosts("client_secret", 401, `{"error":"invalid_client"}`)
			}
			for want, claims := range map[string]oidctest.Claims{"": nil, "its audience": {"aud": "ci"}, "its claim azp": {"azp": "other"}, "different provider": {"iss": "other"}} {
				c.standIn.ChangeClaims(claims)
				begun, err := c.BeginDevice(t.Context())
				c.want("begin", err, "")
				c.want("before the login", c.poll(begun.DeviceCode), ErrPending.Error())
				c.standIn.LogIn(begun.URL, oidctest.Bob)
				c.want("after the login", c.poll(begun.DeviceCode), want)
			}
		}
	})
}

func TestAnswersInTheDeviceFlow(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newDeviceClient(t)
		refused, unavailable := ErrDeviceFlowRefused.Error(), ErrUnavailable.Error()
		for _, tt := range []struct {
			status            int
			body, begin, poll string
		}{
			{400, `{"error":"slow_down"}`, refused, ErrSlowDown.Error()},
			{400, `{"error":"access_denied"}`, refused, `refused the code: "access_denied"`},
			{400, `{"error":"expired_token"}`, refused, `refused the code: "expired_token"`},
			{400, `{"error":"unauthorized_client"}`, refused, refused},
			{401, `{"error":"invalid_client"}`, refused, refused},
			{500, `{"error":"server_error"}`, unavailable, unavailable},
			{200, `<html>`, unavailable, unavailable},
			{200, `{"access_token":"a"}`, unavailable, refused},
			{200, `{"device_code":"a","user_code":"b","verification_uri":"javascript:alert(1)"}`, unavailable, refused},
			{200, fmt.Sprintf(`{"device_code":"a","user_code":"b","verification_uri":%q}`, c.Issuer), "", refused},
		} {
			c.answerPosts("client_id", tt.status, tt.body)
			begun, err := c.BeginDevice(t.Context())
			c.want("begin with "+tt.body, err, tt.begin)
			if err == nil && begun.IntervalMs != 5000 {
				t.Errorf("the default interval is %d ms", begun.IntervalMs)
			}
			c.want("poll with "+tt.body, c.poll("a"), tt.poll)
		}
		c.standIn.Intercept(oidctest.Hang)
		c.Timeout = 20 * time.Millisecond
		_, err := c.BeginDevice(t.Context())
		c.want("begin without an answer", err, unavailable)
		c.want("poll without an answer", c.poll("a"), unavailable)
	})
}

func TestP9PollsLeaveRoomForOtherSignIns(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newDeviceClient(t)
		for range 2 * exchangeBurst {
			c.poll("unknown")
		}
		c.want("a poll", c.poll("unknown"), ErrUnavailable.Error()+": too many")
		c.want("a code", c.finish(c.logIn()), "")
	})
}
