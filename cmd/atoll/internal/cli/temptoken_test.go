package cli

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/atolldb/atoll/rpc/adminapi"
)

// exemptionRefuser is an admin API that refuses exempt tokens with a problem's code, unless that is empty.
type exemptionRefuser string

func (code exemptionRefuser) RoundTrip(r *http.Request) (*http.Response, error) {
	var in adminapi.CreateToken
	if err := json.NewDecoder(r.Body).Decode(&in); err != nil {
		return nil, err
	}
	w := httptest.NewRecorder()
	if in.Exempt && code != "" {
		w.Header().Set("Content-Type", "application/problem+json")
		w.WriteHeader(http.StatusUnprocessableEntity)
		fmt.Fprintf(w, `{"type":"urn:atoll:problem:%s","status":422}`, code)
	} else {
		fmt.Fprintf(w, `{"token":{"role":%q,"exempt":%t}}`, in.Role, in.Exempt)
	}
	return w.Result(), nil
}

func TestReaderTokenIsExemptIfPossible(t *testing.T) {
	for _, code := range []string{"", adminapi.CodeForbidden, adminapi.CodeUpgradePending, adminapi.CodeInvalid} {
		token, err := NewReaderToken(t.Context(), adminapi.NewClientWithTransport(exemptionRefuser(code), "secret"), "acme", LabelExport)
		if err != nil || token.Role != "read-only" || token.Exempt != (code == "") {
			t.Errorf("after the refusal %q: %+v, %v", code, token, err)
		}
	}
}
