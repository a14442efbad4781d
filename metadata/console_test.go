package metadata

import (
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/atolldb/atoll/internal/testkit/webtest"
	"github.com/atolldb/atoll/metadata/internal/hosttest"
)

func (p *process) consoleURL() string { return "http://" + p.node.config.HTTPAddr }

// signIn returns a browser with an admin's session. p must be the node that has created the cluster.
func (p *process) signIn() *webtest.Client {
	p.t.Helper()
	token, err := os.ReadFile(filepath.Join(p.dir, "admin-token"))
	if err != nil {
		p.t.Fatal(err)
	}
	b := webtest.NewClientOn(p.t, hosttest.Machine(), p.consoleURL())
	b.Get("/sign-in").Submit("token", string(token)).WantRedirect("/")
	return b
}

func withConsole(config func(*Config)) func(*Config) {
	return func(c *Config) {
		config(c)
		c.Console = true
	}
}

func TestConsoleSessionWorksOnEveryNode(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		ps := newClusterWith(t, withConsole(steady(steadyLease)), withConsole(steady(1000*steadyLease)))
		b := ps[0].signIn()
		// Behind a load balancer, a form and its repetition may each reach another node.
		action, values := b.Get("/new-namespace").Form("name", "acme")
		first := b.WithBaseURL(ps[1].consoleURL()).Post(action, values).Want(http.StatusOK, "Namespace created")
		secret := webtest.Text(first.ByID("secret"))
		b.WithBaseURL(ps[2].consoleURL()).Post(action, values).Want(http.StatusOK, secret)

		tenant := webtest.NewClientOn(t, hosttest.Machine(), ps[2].consoleURL())
		tenant.Get("/sign-in").Submit("token", secret).Follow().WantRedirect("/namespaces/acme")
		b.Get("/namespaces/acme/delete").Submit("confirm", "acme").WantRedirect("/namespaces")
		for _, p := range ps {
			tenant.WithBaseURL(p.consoleURL()).Get("/").WantRedirect("/sign-in")
		}
	})
}

func TestConsoleWithoutLeader(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		first := newProcessWith(t, "meta1", withConsole(steady(steadyLease)))
		first.ready()
		second := newProcessWith(t, "meta2", steady(steadyLease), first.addr)
		settled(first, 2)
		settled(second, 2)
		b, api := first.signIn(), first.adminOf(first)
		defer api.Close()
		form := b.Get("/new-namespace")
		second.stop()

		// Each request waits some seconds for a leader, so they run at the same time.
		const message = "leader"
		var reading sync.WaitGroup
		defer reading.Wait()
		reading.Go(func() {
			t.Run("page", func(t *testing.T) {
				tab := webtest.NewClientOn(t, hosttest.Machine(), first.consoleURL())
				tab.Jar = b.Jar
				tab.Get("/namespaces").Want(http.StatusServiceUnavailable, message) // The user is not signed out.
			})
		})
		failed := form.Submit("name", "acme", "limits.keys.hard", "5k").Want(http.StatusServiceUnavailable, message)
		reading.Wait()

		second.start()
		first.until("a leader", func() bool { _, err := api.Cluster(t.Context()); return err == nil })
		b.Get("/namespaces/acme").Want(http.StatusNotFound)
		failed.Submit().Want(http.StatusOK, "Namespace created")
		if n, err := api.Namespace(t.Context(), "acme"); err != nil || n.Limits["keys"].Hard != 5000 {
			t.Errorf("the form has lost its values: %+v, %v", n, err)
		}
	})
}
