package ctl

import (
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/atolldb/atoll/rpc/adminapi"
)

func TestPollForSession(t *testing.T) {
	for answers, wantSeconds := range map[string]int{ // The last answer is repeated.
		"pending slow pending session": 5 + 5 + 10 + 10,
		"down down pending session":    5 + 10 + 20 + 5,
		"down":                         5 + 10 + 20 + 40,
		"pending declined":             5 + 5,
		"pending":                      15 * 60,
	} {
		synctest.Test(t, func(t *testing.T) {
			began, rest := time.Now(), strings.Fields(answers)
			_, err := pollForSession(t.Context(), 5*time.Second, func() (polled adminapi.PolledDeviceSignIn, err error) {
				switch rest[0] {
				case "slow":
					polled.SlowDown = true
				case "session":
					polled.Session = &adminapi.Session{}
				case "down":
					err = io.EOF
				case "declined":
					err = &adminapi.Problem{Type: adminapi.ProblemPrefix + adminapi.CodeUnauthorized}
				}
				if len(rest) > 1 {
					rest = rest[1:]
				}
				return polled, err
			})
			if time.Since(began) != time.Duration(wantSeconds)*time.Second || (err == nil) != strings.HasSuffix(answers, "session") {
				t.Errorf("%s: %v after %v", answers, err, time.Since(began))
			}
		})
	}
}
