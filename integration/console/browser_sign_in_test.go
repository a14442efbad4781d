package console

import (
	"bufio"
	"fmt"
	"io"
	"os/exec"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/oidctest"
	"github.com/atolldb/atoll/internal/testkit/programtest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// logIn fills in the identity provider's form.
func (b *browser) logIn(email string) {
	b.Helper()
	b.fill("Email Address", email, "Password", oidctest.Password)
	b.follow("Login")
}

// TestBrowserSignIn signs in with the stand-in for an identity provider, or with Dex if ATOLL_DEX is set.
func TestBrowserSignIn(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	const button = "Sign in with your organization's account"
	p := cluster.NewProcess(t, "server")
	provider := p.UseProvider()
	p.Start()
	p.WaitReady()
	p.MustCLI("ns", "create", "shop", "--label", "team=shop")
	p.MustCLI("ns", "create", "shop-staging", "--label", "team=shop")
	p.MustCLI("ns", "create", "rival")
	p.MustCLI("access", "set", "shop-team", "--claim", "groups=shop", "--role", "owner", "--namespace-label", "team=shop")
	b := newBrowser(t, p)
	b.mayVisit(strings.TrimSuffix(provider.Issuer, "id"))

	b.open("/namespaces/shop/prompt")
	b.checkAppearance("sign-in-provider")
	b.follow(button)
	b.logIn(oidctest.Busy)
	browserWant(b, "the page after the sign-in", browserEval[string](b, "location.pathname"), "/namespaces/shop/prompt")
	b.follow("Namespaces")
	b.see(oidctest.Busy, "shop-team", "shop-staging")
	b.seeNo("rival", "Audit")
	b.checkAppearance("account")
	b.follow("shop", "Tokens", "New token", "Create token")
	b.see("Copy the token now")
	p.MustCLI("access", "remove", "shop-team")
	b.open("/namespaces/shop")
	b.see("Your session has ended")

	b.follow(button)
	b.logIn(oidctest.Hostile)
	b.see("No sign-in rule matches "+oidctest.Hostile, "<script>alert(1)</script>")
	b.checkAppearance("sign-in-no-rule")
	p.MustCLI("access", "set", "hostile", "--claim", "email="+oidctest.Hostile, "--role", "operator")
	b.follow(button)
	b.logIn(oidctest.Hostile)
	b.follow("Namespaces", "New namespace")
	b.fill("Name", "new")
	b.follow("Create namespace", "Audit")
	b.see("user:"+oidctest.Hostile, "user:"+oidctest.Busy, "set-sign-in-rule")
	b.checkAppearance("audit-of-people")

	b.open("/sign-in/callback?code=a&state=cli.4711.x") // The transcript login follows this page's link.
	b.see("Continue only if you ran atoll login")
	b.checkAppearance("sign-in-continue")

	// atoll login on a machine without a browser.
	login := exec.CommandContext(t.Context(), programtest.Path(t), "login", "--no-browser", "--no-device", "--admin-addr", p.HTTPAddr)
	home := t.TempDir()
	login.Env = cluster.Environ("HOME="+home, "XDG_CONFIG_HOME="+home)
	stdin, err := login.StdinPipe()
	cluster.Must(t, err)
	printed, err := login.StdoutPipe()
	cluster.Must(t, err)
	login.Stderr = login.Stdout
	cluster.Must(t, login.Start())
	lines, address := bufio.NewReader(printed), ""
	for !strings.HasPrefix(address, provider.Issuer) {
		line, err := lines.ReadString('\n')
		cluster.Must(t, err)
		address = strings.TrimSpace(line)
	}
	b.do(chromedp.Navigate(address))
	b.logIn(oidctest.Hostile)
	b.checkAppearance("sign-in-code")
	fmt.Fprintln(stdin, b.text("#code"))
	if rest, _ := io.ReadAll(lines); login.Wait() != nil || !strings.Contains(string(rest), "operator") {
		t.Errorf("atoll login: %s", rest)
	}
}
