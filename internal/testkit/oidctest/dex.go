package oidctest

import (
	"bytes"
	"encoding/json"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/rpc/porttest"
)

// passwordHash is the bcrypt hash of Password.
const passwordHash = "$2a$10$ccxEUemRMxG94ZA5qBXLz.TN.sxazkosELgJLbDJ0BRWZsSHWFG3y"

// StartDex starts the program that ATOLL_DEX names, with its data in memory. Without that variable the test is skipped, or
// fails if ATOLL_REQUIRE names dex.
func StartDex(t testing.TB, redirectURIs ...string) *Provider {
	t.Helper()
	program := os.Getenv("ATOLL_DEX")
	if program == "" && slices.Contains(strings.Split(os.Getenv("ATOLL_REQUIRE"), ","), "dex") {
		t.Fatal("ATOLL_DEX is not set")
	} else if program == "" {
		t.Skip("ATOLL_DEX doesn't name Dex's program")
	}
	addr := porttest.Addr(t)
	p := &Provider{Issuer: "http://" + addr + "/id", t: t}
	type object = map[string]any
	var passwords []object
	for i, u := range users() {
		id := strconv.Itoa(i)
		passwords = append(passwords, object{"email": u.email, "hash": passwordHash, "username": "user" + id, "userID": id, "groups": u.groups, "emailVerified": u.email != Unverified})
	}
	config, err := json.Marshal(object{
		"issuer": p.Issuer, "storage": object{"type": "memory"}, "web": object{"http": addr}, "oauth2": object{"skipApprovalScreen": true},
		"staticClients":    []object{{"id": ClientID, "secret": ClientSecret, "name": "Atoll", "redirectURIs": append(redirectURIs, testRedirectURI)}},
		"enablePasswordDB": true, "staticPasswords": passwords,
	})
	p.must(err)
	file := filepath.Join(t.TempDir(), "dex.json")
	p.must(os.WriteFile(file, config, 0o600))

	var log bytes.Buffer
	dex := exec.Command(program, "serve", file)
	dex.Stdout, dex.Stderr = &log, &log
	p.must(dex.Start())
	t.Cleanup(func() {
		_, _ = dex.Process.Kill(), dex.Wait()
		if t.Failed() {
			t.Logf("log of Dex:\n%s", &log)
		}
	})
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(20 * time.Millisecond) {
		conn, err := net.Dial("tcp", addr)
		if err == nil {
			p.must(conn.Close())
			return p
		}
		if time.Now().After(deadline) {
			t.Fatalf("Dex doesn't listen: %v", err)
		}
	}
}
