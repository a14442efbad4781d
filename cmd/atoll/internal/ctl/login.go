package ctl

import (
	"bufio"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/rpc/adminapi"
)

const (
	loginWait      = 15 * time.Minute // How long atoll login waits for the person.
	pastedBytesMax = 16 << 10
)

// loginOptions says where and how a person signs in.
type loginOptions struct {
	issuer   string
	browser  string // The program that opens a URL. Empty if the browser is on another machine.
	noDevice bool
}

// LoginCommand builds the "atoll login" command.
func LoginCommand(p *cli.Program) *cobra.Command {
	var noBrowser bool
	var options loginOptions
	c := p.Command("login", "Sign in with the cluster's identity provider", cobra.NoArgs, []string{config.FileKey, "admin-addr", "ca", "output", "timeout"},
		func(ctx context.Context, c *config.Config, _ []string) error {
			client, err := cli.NewAdminClient(c, "")
			if err != nil {
				return err
			}
			defer client.Close()
			if !noBrowser {
				options.browser = findBrowser(c)
			}
			a := &adminCall{Config: c, Program: p, client: client}
			return cli.ExplainUnreachable(ctx, c, a.login(ctx, options))
		})
	c.Flags().BoolVar(&noBrowser, "no-browser", false, "print an address to open on any machine")
	c.Flags().BoolVar(&options.noDevice, "no-device", false, "don't use the provider's device flow; without a browser, read the code that the last page shows from stdin")
	c.Flags().StringVar(&options.issuer, "issuer", "", "the name of the issuer, if the cluster has several for people; defaults to its oidc-issuer")
	c.Long = c.Short + `.

The command opens the provider's page in the program that BROWSER names, or in the desktop's browser. If there is
neither, it works as with --no-browser. If the provider has the device flow, you confirm a short code on that page.
Otherwise, or with --no-device, the browser must be able to reach the cluster's console.

The other commands then use the session for this --admin-addr, unless --token or ATOLL_TOKEN is set. It is stored below
atoll/sessions in the user's configuration directory, such as ~/.config. Redis connections still need a token.`
	return c
}

// findBrowser returns the program that opens a URL on this machine, or "".
func findBrowser(c *config.Config) string {
	program := c.Getenv("BROWSER")
	if runtime.GOOS == "darwin" && c.Getenv("SSH_CONNECTION") == "" {
		program = cmp.Or(program, "open")
	} else if c.Getenv("DISPLAY")+c.Getenv("WAYLAND_DISPLAY") != "" {
		program = cmp.Or(program, "xdg-open")
	}
	path, _ := exec.LookPath(program) // The path is empty after an error.
	return path
}

// login signs in, stores the session, and says what the person may do.
func (a *adminCall) login(ctx context.Context, options loginOptions) error {
	path, err := cli.LoginPath(a.Config)
	if err != nil {
		return err
	}
	session, err := a.getSession(ctx, options)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, a.Duration("timeout"))
	defer cancel()
	if err := cli.SaveLogin(path, session); err != nil {
		return err
	}
	if a.Text("token") != "" {
		fmt.Fprintf(a.Stderr, "atoll: a token is set by %s, and the other commands prefer it to this session\n", a.Source["token"])
	}
	client, err := cli.NewAdminClient(a.Config, session.Token)
	if err != nil {
		return err
	}
	defer client.Close()
	caller, err := client.Caller(ctx, "")
	if err != nil {
		return err
	}
	who := cmp.Or(caller.Person, &adminapi.Person{})
	return a.print(who, cli.Row([]string{"NAME", "CLUSTER ROLE", "NAMESPACES", "RULES", "EXPIRES"}, who.Name, who.ClusterRole, len(who.Namespaces), who.Rules, who.ExpiresAt))
}

// getSession uses the device flow if the provider has it, and otherwise the authorization code flow.
func (a *adminCall) getSession(ctx context.Context, options loginOptions) (none adminapi.Session, err error) {
	if !options.noDevice {
		session, err := a.signInByDevice(ctx, options)
		if !errors.Is(err, errNoDeviceFlow) {
			return session, err
		}
	}
	finish, err := a.getCode(ctx, options.issuer, options.browser)
	if err != nil {
		return none, err
	}
	return callWithTimeout(ctx, a, func(ctx context.Context) (adminapi.Session, error) { return a.client.FinishSignIn(ctx, finish) })
}

// callback is the query with which the provider has sent the browser back.
type callback struct {
	query url.Values
	err   error
}

// getCode takes the person through the provider's pages, and returns the request that finishes the sign-in.
func (a *adminCall) getCode(ctx context.Context, issuer, browser string) (none adminapi.FinishSignIn, err error) {
	returned, state := make(chan callback, 1), adminapi.CommandLineState(0, rand.Text())
	if browser != "" {
		listener, err := a.Config.Machine.Listen(ctx, "tcp", "127.0.0.1:0")
		if err != nil {
			return none, fmt.Errorf("listen for the browser: %w; try --no-browser", err)
		}
		state = adminapi.CommandLineState(listener.Addr().(*net.TCPAddr).AddrPort().Port(), rand.Text())
		defer serveCallback(ctx, listener, state, returned)()
	}
	begun, err := callWithTimeout(ctx, a, func(ctx context.Context) (adminapi.BegunSignIn, error) {
		return a.client.BeginSignIn(ctx, adminapi.BeginSignIn{RedirectURI: a.client.BaseURL() + adminapi.SignInCallbackPath, State: state, Issuer: issuer})
	})
	if cli.HasCode(err, adminapi.CodeNotFound) {
		return none, fmt.Errorf("%s runs an earlier release, which has no sign-in", a.AdminHost())
	} else if err != nil {
		return none, err
	}
	if err := a.showPage(browser, begun.URL); err != nil {
		return none, err
	}
	if browser == "" {
		fmt.Fprint(a.Stderr, "Then paste the code that it shows: ")
		go func() { returned <- readPasted(a.Stdin, state) }() // A read of stdin can't be interrupted, so this may last as long as the process.
	}
	select {
	case c := <-returned:
		code, err := adminapi.CodeOfCallback(c.query)
		return adminapi.FinishSignIn{Code: code, RedirectURI: begun.RedirectURI, Verifier: begun.Verifier}, cmp.Or(c.err, err)
	case <-time.After(loginWait):
		return none, fmt.Errorf("the sign-in was not finished within %.0f minutes", loginWait.Minutes())
	case <-ctx.Done():
		return none, ctx.Err()
	}
}

// showPage prints the address of the provider's page, and opens it unless browser is empty.
func (a *adminCall) showPage(browser, address string) error {
	if !strings.HasPrefix(address, "https://") && !strings.HasPrefix(address, "http://") { // A desktop would run a program for other schemes.
		return fmt.Errorf("the server has sent %.100q, which is not the address of a web page", address)
	}
	if browser == "" {
		fmt.Fprintf(a.Stderr, "Open this address in a browser on any machine:\n\n  %s\n\n", cli.Escape(address))
		return nil
	}
	fmt.Fprintf(a.Stderr, "Continue in your browser. If it doesn't open, go to this address, or use --no-browser:\n\n  %s\n\n", cli.Escape(address))
	open := exec.Command(browser, address)
	if err := open.Start(); err != nil {
		return fmt.Errorf("open the browser: %w; try --no-browser", err)
	}
	_ = open.Process.Release() // The browser may outlive this command.
	return nil
}

// serveCallback waits for the browser to bring back the state, until stop is called.
func serveCallback(ctx context.Context, listener net.Listener, state string, returned chan<- callback) (stop func()) {
	server := &http.Server{ReadHeaderTimeout: cli.TemporaryWait, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		if r.FormValue("state") != state {
			http.Error(w, "This page doesn't belong to the sign-in that atoll login is waiting for.", http.StatusBadRequest)
			return
		}
		fmt.Fprintln(w, "You can close this page, and return to the terminal in which you ran atoll login.")
		select {
		case returned <- callback{query: r.URL.Query()}:
		default: // The page was loaded twice.
		}
	})}
	var serving sync.WaitGroup
	serving.Go(func() { _ = server.Serve(listener) }) // If it fails, the browser shows an error.
	return func() {
		ctx, cancel := context.WithTimeout(ctx, time.Second) // Enough to finish the page. Browsers leave unused connections open.
		defer cancel()
		_, _ = server.Shutdown(ctx), server.Close()
		serving.Wait()
	}
}

// readPasted reads a line with a code, or with the address of the page to which the provider has sent the browser.
func readPasted(stdin io.Reader, state string) callback {
	line, err := bufio.NewReader(io.LimitReader(stdin, pastedBytesMax)).ReadString('\n')
	if line = strings.TrimSpace(line); line == "" {
		return callback{err: fmt.Errorf("no code was given: %w", cmp.Or(err, errors.New("the line is empty")))}
	}
	u, err := url.Parse(line)
	switch {
	case err != nil || u.Host == "":
		return callback{query: url.Values{"code": {line}}}
	case u.Query().Get("state") != state:
		return callback{err: errors.New("the address belongs to another sign-in: its state differs")}
	}
	return callback{query: adminapi.QueryOfCallback(u)}
}

// printNamespacesOf lists the namespaces of a person who may not list all namespaces.
func (a *adminCall) printNamespacesOf(who *adminapi.Person) error {
	t := &cli.Table{Header: []string{"NAME", "YOUR ROLE"}}
	for _, n := range who.Namespaces {
		t.Add(n.Name, n.Role)
	}
	if who.MoreNamespaces {
		fmt.Fprintf(a.Stderr, "atoll: these are only the first %d of your namespaces\n", len(who.Namespaces))
	}
	return a.print(append([]adminapi.NamespaceRole{}, who.Namespaces...), t)
}

// LogoutCommand builds the "atoll logout" command.
func LogoutCommand(p *cli.Program) *cobra.Command {
	c := p.Command("logout", "End the session that atoll login has stored", cobra.NoArgs, config.AdminKeys(),
		func(ctx context.Context, c *config.Config, _ []string) error {
			path, err := cli.LoginPath(c)
			if err != nil {
				return err
			}
			session, _ := cli.ReadLogin(path) // A damaged file is deleted like that of an expired session.
			err = os.Remove(path)
			if errors.Is(err, fs.ErrNotExist) {
				fmt.Fprintf(p.Stderr, "atoll: there is no session for %s\n", c.AdminHost())
				return nil
			}
			if err != nil || !session.ExpiresAt.After(time.Now()) {
				return err
			}
			recorded, err := endSession(ctx, p, c, session.Token)
			if err != nil {
				return fmt.Errorf("%w: the session is deleted here, but its copies and temporary tokens stay valid until it expires: %w", cli.ErrIncomplete, err)
			}
			if !recorded {
				fmt.Fprintln(p.Stderr, "atoll: the session is from before the cluster's upgrade to 0.4.0, so a copy of it stays valid until it expires")
			}
			return nil
		})
	c.Long = c.Short + `.

That also ends its copies, and the temporary tokens of commands that are still running with it. If the cluster can't be
reached, only the stored session is deleted, and the exit code is 5. It is 4 if a data node may still accept such a token.`
	return c
}

// endSession asks the cluster to end a session. recorded is false if the cluster has no record of it that it could remove.
func endSession(ctx context.Context, p *cli.Program, c *config.Config, token string) (recorded bool, err error) {
	client, err := cli.NewAdminClient(c, "")
	if err != nil {
		return false, err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, c.Duration("timeout"))
	defer cancel()
	out, err := client.EndSignIn(ctx, adminapi.EndSignIn{Token: token})
	if cli.HasCode(err, adminapi.CodeNotFound) { // The node runs an earlier release.
		return false, nil
	}
	if out.Revocation != nil {
		p.Changes.Note(*out.Revocation)
	}
	return out.Ended, err
}
