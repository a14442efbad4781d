package oidctest

import (
	"crypto/rand"
	"fmt"
	"net/http"
	"net/url"
)

// deviceCodePrefix turns a user code into its device code.
const deviceCodePrefix = "device-"

// OfferDeviceFlow turns on the device flow of RFC 8628. Provider.LogIn confirms a code, given its verification_uri_complete.
func (s *StandIn) OfferDeviceFlow() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.devices = map[string]url.Values{}
	s.mux.HandleFunc("POST /id/device/code", s.beginDevice)
	s.mux.HandleFunc("/id/device/auth", s.confirmDevice)
}

func (s *StandIn) beginDevice(w http.ResponseWriter, r *http.Request) {
	if !isFromClient(r) {
		writeJSON(w, http.StatusUnauthorized, Claims{"error": "invalid_client"})
		return
	}
	code := rand.Text()[:8]
	s.mu.Lock()
	defer s.mu.Unlock()
	s.devices[deviceCodePrefix+code] = url.Values{"scope": {r.FormValue("scope")}}
	page := s.Issuer + "/device/auth"
	writeJSON(w, http.StatusOK, Claims{
		"device_code": deviceCodePrefix + code, "user_code": code, "expires_in": 600, "interval": 1,
		"verification_uri": page, "verification_uri_complete": page + "?user_code=" + code,
	})
}

func (s *StandIn) confirmDevice(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	login := s.devices[deviceCodePrefix+r.FormValue("user_code")]
	if login == nil || r.PostFormValue("password") != Password {
		fmt.Fprint(w, loginPage)
		return
	}
	login.Set("login", r.PostFormValue("login"))
}

func (s *StandIn) pollDevice(w http.ResponseWriter, r *http.Request) {
	code := r.FormValue("device_code")
	s.mu.Lock()
	login, changes := s.devices[code], s.changes
	confirmed := login.Has("login")
	if confirmed {
		delete(s.devices, code)
	}
	s.mu.Unlock()
	switch {
	case login == nil:
		writeJSON(w, http.StatusBadRequest, Claims{"error": "invalid_grant"})
	case !confirmed:
		writeJSON(w, http.StatusBadRequest, Claims{"error": "authorization_pending"})
	default:
		writeJSON(w, http.StatusOK, Claims{"access_token": rand.Text(), "token_type": "bearer", "id_token": s.Token(claimsOf(login), changes)})
	}
}
