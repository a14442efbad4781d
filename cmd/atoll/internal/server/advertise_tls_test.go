package server

import (
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/rpc/porttest"
)

func TestAdvertisedRESPAddresses(t *testing.T) {
	const plain, secure = "ATOLL_RESP_ADDR=127.0.0.1:PLAIN", "ATOLL_RESP_TLS_ADDR=127.0.0.1:SECURE"
	for _, tt := range []struct {
		environ []string
		want    string // The address for all clients, and the one for clients with TLS.
	}{
		{[]string{plain}, "127.0.0.1:PLAIN,"},
		{[]string{"ATOLL_RESP_ADDR=", secure}, "127.0.0.1:SECURE,"},
		{[]string{"ATOLL_RESP_ADDR=", secure, "ATOLL_ADVERTISE_RESP_ADDR=db:1"}, "db:1,"},
		{[]string{"ATOLL_RESP_ADDR=", secure, "ATOLL_ADVERTISE_RESP_TLS_ADDR=db:2"}, "db:2,"},
		{[]string{plain, secure, "ATOLL_ADVERTISE_HOST=db"}, "db:PLAIN,db:SECURE"},
		{[]string{plain, secure, "ATOLL_ADVERTISE_RESP_ADDR=db:PLAIN"}, "db:PLAIN,db:SECURE"},
		{[]string{plain, secure, "ATOLL_ADVERTISE_RESP_ADDR=db:1"}, "db:1,"},
		{[]string{plain, secure, "ATOLL_ADVERTISE_RESP_ADDR=db:1", "ATOLL_ADVERTISE_RESP_TLS_ADDR=db:2"}, "db:1,db:2"},
		{[]string{plain, secure, "ATOLL_ADVERTISE_RESP_TLS_ADDR=:2"}, "has no host"},
	} {
		port := func() string { return strings.TrimPrefix(porttest.Addr(t), "127.0.0.1:") }
		ports := strings.NewReplacer("PLAIN", port(), "SECURE", port())
		conf, err := config.Load(pflag.NewFlagSet("test", pflag.ContinueOnError), strings.Fields(ports.Replace(strings.Join(tt.environ, " "))))
		if err != nil {
			t.Fatal(err)
		}
		var l listeners
		err = (&node{config: conf}).listenRESP(t.Context(), &l)
		l.close()
		if got := l.advertised.resp + "," + l.advertised.respTLS; err != nil && !strings.Contains(err.Error(), tt.want) || err == nil && got != ports.Replace(tt.want) {
			t.Errorf("%v: %q, %v, want %q", tt.environ, got, err, tt.want)
		}
	}
}
