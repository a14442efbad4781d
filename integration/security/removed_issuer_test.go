package security

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/access/clitoken"
	"github.com/atolldb/atoll/internal/testkit/oidctest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

func TestRemovedIssuerClosesItsPrompts(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		issuers := map[string]*oidctest.StandIn{}
		entries := map[string]string{}
		for _, name := range []string{"kept", "removed"} {
			issuers[name] = oidctest.StartStandInOn(t, cluster.Machine())
			entries[name] = fmt.Sprintf("{name: %s, issuer: %q, audiences: [atoll]}", name, issuers[name].Issuer)
		}
		meta := cluster.NewProcess(t, "meta", "--oidc-issuers", "["+entries["kept"]+","+entries["removed"]+"]")
		meta.Restart()
		data := meta.StartDataNode()
		meta.AwaitNodeID(data)
		meta.CreateNamespace("shop")
		write := map[string]func() bool{}
		for name, issuer := range issuers {
			meta.MustCLI("access", "set", name, "--issuer", name, "--claim", "sub=subject", "--role", "operator")
			client, err := cluster.NewAdminClient(meta.HTTPAddr, issuer.Token())
			cluster.Must(t, err)
			defer client.Close()
			request := adminapi.CreateToken{Label: clitoken.LabelCLI, ExpiresAt: new(time.Now().Add(time.Hour))}
			created, err := client.CreateToken(t.Context(), "shop", request, adminapi.WaitApplied(time.Minute))
			cluster.Must(t, err)
			conn, err := cluster.DialRaw(data.RESPAddr)
			cluster.Must(t, err)
			defer conn.Close()
			_, err = conn.Do("AUTH", created.Token.Secret)
			cluster.Must(t, err)
			write[name] = func() bool { return strings.Contains(fmt.Sprint(conn.Do("SET", "k", "v")), "OK") }
			if !write[name]() {
				t.Fatalf("the prompt of %s can't write", name)
			}
		}
		meta.Stop()
		meta.SetFlag("--oidc-issuers", "["+entries["kept"]+"]")
		meta.Restart()
		meta.RetryUntil("the end of the prompt", func(context.Context) error {
			if write["removed"]() {
				return errors.New("it still writes")
			}
			return nil
		})
		if !write["kept"]() {
			t.Error("the other issuer's prompt has ended too")
		}
	})
}
