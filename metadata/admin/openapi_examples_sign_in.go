package admin

import (
	"time"

	"github.com/atolldb/atoll/rpc/adminapi"
)

func signInExamples() map[string]example {
	const redirectURI, verifier = "https://atoll.example.com/sign-in/callback", "example-of-a-verifier-that-nobody-has-0123456789"
	const issuer = "partner"
	change := adminapi.Change{Revision: 57}
	rule := adminapi.SignInRule{Name: "shop-team", Issuer: issuer, Claims: map[string]string{"groups": "shop"}, Role: "owner", NamespaceLabels: map[string]string{"team": "shop"}}
	token := adminapi.Credential{Kind: "token", ID: "tok_2f6n4c5dbu7t3qkzq6m3h4a5wi", Person: "ada@example.com", Namespace: "acme", Role: "read-only", Label: "dashboards"}
	access := adminapi.PersonAccess{Person: token.Person, Known: true, Credentials: []adminapi.Credential{token}, Unattributed: []adminapi.Credential{}}
	session := adminapi.Session{Token: adminapi.SessionPrefix + "example", Name: issuer + "~ada@example.com", ExpiresAt: time.Date(2026, 12, 22, 10, 30, 0, 0, time.UTC)}
	return map[string]example{
		"get-person":          {nil, access},
		"revoke-person":       {nil, adminapi.RevokedPerson{Change: change, PersonAccess: access}},
		"end-sign-in":         {adminapi.EndSignIn{Token: adminapi.SessionPrefix + "example"}, adminapi.EndedSignIn{Ended: true}},
		"list-sign-in-rules":  {nil, adminapi.SignInRuleList{Revision: 57, Issuers: map[string]string{issuer: "https://id.example.com"}, Rules: []adminapi.SignInRule{rule}}},
		"set-sign-in-rule":    {rule, change},
		"remove-sign-in-rule": {nil, change},
		"begin-sign-in": {
			adminapi.BeginSignIn{RedirectURI: redirectURI, State: "4b1f0a526d0e4f4e9d0e6a8f", Issuer: issuer},
			adminapi.BegunSignIn{URL: "https://id.example.com/auth?client_id=atoll&response_type=code", RedirectURI: redirectURI + "/" + issuer, Verifier: verifier},
		},
		"finish-sign-in": {
			adminapi.FinishSignIn{Code: issuer + "~example-of-a-code", RedirectURI: redirectURI + "/" + issuer, Verifier: verifier},
			session,
		},
		"begin-device-sign-in": {
			adminapi.BeginDeviceSignIn{Issuer: issuer},
			adminapi.BegunDeviceSignIn{Issuer: issuer, URL: "https://id.example.com/activate", UserCode: "BCDF-GHJK", DeviceCode: "example-of-a-code", IntervalMs: 5000},
		},
		"poll-device-sign-in": {adminapi.PollDeviceSignIn{Issuer: issuer, DeviceCode: "example-of-a-code"}, adminapi.PolledDeviceSignIn{Session: &session}},
	}
}
