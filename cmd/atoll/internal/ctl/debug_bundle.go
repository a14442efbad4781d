package ctl

import (
	"archive/tar"
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/cmd/atoll/prompt"
	"github.com/atolldb/atoll/internal/host/machine"
	"github.com/atolldb/atoll/rpc/adminapi"
)

const (
	bundlePartMax  = 64 << 20         // maximum bytes of one part
	bundlePartWait = 10 * time.Second // timeout of one part, in addition to the profile's duration
)

// bundlePart is one file of a bundle.
type bundlePart struct {
	name    string
	collect func(context.Context, io.Writer) error
}

// debugBundle builds the "atoll debug bundle" command, which collects diagnostics into an archive for remote support.
// The archive has no secrets and no tenant data. The node may be broken, so a file that can't be collected doesn't fail
// the command, and is only listed as missing.
func debugBundle(p *cli.Program) *cobra.Command {
	keys := append(config.AdminKeys(), "resp-addr", "resp-tls-addr", "resp-tls-cert", "resp-socket", "pprof-addr", "metrics-addr")
	var profile time.Duration
	c := p.Command("bundle [FILE]", "Collect diagnostics of this machine's node into a .tar.gz file", cobra.MaximumNArgs(1), keys,
		func(ctx context.Context, c *config.Config, args []string) error {
			if profile < 0 || profile > time.Minute {
				return fmt.Errorf("--profile: %s is out of bounds: expected 0s to 1m", profile)
			}
			path := argOr(args, "atoll-debug-"+time.Now().UTC().Format("20060102-150405")+".tar.gz")
			b := &bundler{Program: p, config: c, profile: profile}
			if path == "-" {
				return b.writeTo(ctx, p.Stdout)
			}
			if err := b.write(ctx, path); err != nil {
				return fmt.Errorf("bundle %s: %w", path, err)
			}
			fmt.Fprintln(p.Stdout, path)
			return nil
		})
	c.Long = c.Short + `.

The bundle has the version, the effective configuration, the output of the admin API and of INFO, and the names and
sizes of the files in the data directory. With --metrics-addr and --pprof-addr it also has metrics and goroutine, heap
and CPU profiles. It contains namespace names and client addresses, but no secrets, keys or values.

Parts that can't be collected are listed in errors.txt and on stderr. The log is not included: get it from wherever
the process's stderr goes, such as journalctl or docker logs.

FILE may be - for stdout, which is convenient in a container. On a machine with only a data node, pass --admin-addr
and an admin token (--token or ATOLL_TOKEN).`
	config.AddDuration(c.Flags(), &profile, "profile", 5*time.Second, "duration of the CPU profile, 0s to 1m; 0s skips it")
	return c
}

// bundler writes one bundle.
type bundler struct {
	*cli.Program
	config  *config.Config
	profile time.Duration
}

func (b *bundler) write(ctx context.Context, path string) (err error) {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return config.StripPath(err)
	}
	defer func() {
		if err = errors.Join(err, f.Close()); err != nil {
			err = errors.Join(err, os.Remove(path))
		}
	}()
	return b.writeTo(ctx, f)
}

func (b *bundler) writeTo(ctx context.Context, w io.Writer) (err error) {
	zip := gzip.NewWriter(w)
	archive := tar.NewWriter(zip)
	defer func() { err = errors.Join(err, archive.Close(), zip.Close()) }()
	var missing strings.Builder
	lacks := map[string][]string{} // names of the missing parts, by reason
	for _, part := range b.parts() {
		fmt.Fprintf(b.Stderr, "atoll: collecting %s\n", part.name)
		data, err := b.collect(ctx, part)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err != nil {
			fmt.Fprintf(&missing, "%s: %v\n", part.name, err)
			reason := missingReason(part.name, err)
			lacks[reason] = append(lacks[reason], part.name)
		}
		if err := addFile(archive, part.name, data); err != nil {
			return err
		}
	}
	for _, why := range slices.Sorted(maps.Keys(lacks)) {
		fmt.Fprintf(b.Stderr, "atoll: not in the bundle: %s: %s\n", strings.Join(lacks[why], ", "), why)
	}
	fmt.Fprintf(b.Stderr, "atoll: the log is not in the bundle: attach the output of %s\n", b.showLogsCommand())
	return addFile(archive, "errors.txt", []byte(missing.String()))
}

// missingReason explains why a part is missing, with advice. Parts that fail for the same cause get the same text, so
// that they can be grouped.
func missingReason(part string, err error) string {
	op, ok := errors.AsType[*net.OpError](err)
	if !ok || op.Op != "dial" {
		return err.Error()
	}
	switch {
	case strings.HasPrefix(part, "api/"):
		return op.Error() + "; only metadata nodes serve the admin API: set --admin-addr (" + config.EnvName("admin-addr") + ") to the address of one"
	case part == "info.txt":
		return op.Error() + "; only data nodes answer INFO: set --resp-addr (" + config.EnvName("resp-addr") + ") to the address of one"
	}
	return op.Error()
}

// showLogsCommand returns the command that prints the log of this machine's node.
func (b *bundler) showLogsCommand() string {
	if !b.config.Bool(config.ContainerKey) {
		return "`journalctl -u 'atoll-*'`, or of whatever collects the process's stderr"
	}
	return "`docker logs " + config.ContainerName() + "`"
}

// collect returns a part's output, which may be partial if there is an error.
func (b *bundler) collect(ctx context.Context, part bundlePart) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, b.profile+bundlePartWait)
	defer cancel()
	var out bytes.Buffer
	err := part.collect(ctx, &out)
	if out.Len() > bundlePartMax {
		out.Truncate(bundlePartMax)
		err = errors.Join(err, fmt.Errorf("truncated to %d bytes", bundlePartMax))
	}
	return out.Bytes(), err
}

func addFile(archive *tar.Writer, name string, data []byte) error {
	h := &tar.Header{Name: "atoll-debug/" + name, Mode: 0o600, Size: int64(len(data)), ModTime: time.Now()}
	if err := archive.WriteHeader(h); err != nil {
		return err
	}
	_, err := archive.Write(data)
	return err
}

func (b *bundler) parts() []bundlePart {
	parts := []bundlePart{
		{"version.txt", b.writeVersion},
		{"config.json", func(_ context.Context, w io.Writer) error { return writeJSON(w, b.config.Settings(false)) }},
		{"files.txt", b.writeFileList},
		{"info.txt", b.writeInfo},
	}
	for _, of := range []struct {
		name string
		ask  func(context.Context, *adminapi.Client) (any, error)
	}{
		{"cluster", func(ctx context.Context, c *adminapi.Client) (any, error) { return c.Cluster(ctx) }},
		{"problems", func(ctx context.Context, c *adminapi.Client) (any, error) { return c.Problems(ctx) }},
		{"nodes", func(ctx context.Context, c *adminapi.Client) (any, error) { return c.Nodes(ctx) }},
		{"groups", func(ctx context.Context, c *adminapi.Client) (any, error) { return c.Groups(ctx) }},
		{"namespaces", func(ctx context.Context, c *adminapi.Client) (any, error) { return c.Namespaces(ctx) }},
	} {
		parts = append(parts, bundlePart{"api/" + of.name + ".json", func(ctx context.Context, w io.Writer) error { return b.writeAPIResponse(ctx, w, of.ask) }})
	}
	get := func(name, addr, path string) {
		url := "http://" + cli.DialableAddr(addr) + path
		parts = append(parts, bundlePart{name, func(ctx context.Context, w io.Writer) error { return httpGet(ctx, b.config.Machine, w, url) }})
	}
	if addr := b.config.Text("metrics-addr"); addr != "" {
		get("metrics.txt", addr, "/metrics")
	}
	if addr := b.config.Text("pprof-addr"); addr != "" {
		get("goroutines.txt", addr, "/debug/pprof/goroutine?debug=2")
		get("heap.pprof", addr, "/debug/pprof/heap")
		if b.profile > 0 {
			get("cpu.pprof", addr, fmt.Sprintf("/debug/pprof/profile?seconds=%d", max(1, int(b.profile.Seconds()))))
		}
	}
	return parts
}

func writeJSON(w io.Writer, v any) error {
	e := json.NewEncoder(w)
	e.SetIndent("", "  ")
	return e.Encode(v)
}

func (b *bundler) writeVersion(_ context.Context, w io.Writer) error {
	_, err := fmt.Fprintf(w, "atoll %s\nat %s\n", cli.Version, time.Now().UTC().Format(time.RFC3339))
	return err
}

// writeFileList lists the names, sizes and times of the files in the data directory.
func (b *bundler) writeFileList(ctx context.Context, w io.Writer) error {
	return filepath.WalkDir(b.config.Text("data-dir"), func(path string, e fs.DirEntry, err error) error {
		if err == nil && e.IsDir() && machine.IsSystemEntry(e.Name()) {
			return fs.SkipDir
		}
		var info fs.FileInfo
		if err = cmp.Or(err, ctx.Err()); err == nil {
			info, err = e.Info()
		}
		if errors.Is(err, fs.ErrNotExist) && path != b.config.Text("data-dir") {
			return nil // a running node removes files
		}
		if err != nil {
			return err
		}
		_, err = fmt.Fprintf(w, "%s %12d %s %s\n", info.Mode(), info.Size(), info.ModTime().UTC().Format(time.RFC3339), path)
		return err
	})
}

// writeInfo writes the data node's INFO and CLIENT LIST, using the admin token.
func (b *bundler) writeInfo(ctx context.Context, w io.Writer) error {
	token, err := cli.AdminToken(b.config)
	if err != nil {
		return err
	}
	if cli.IsOnlyForAPI(token) {
		return cli.ErrLoginNotForRedis
	}
	client := &prompt.Client{
		Name: cli.RESPAddressOf(b.config).Addr,
		Dial: func(ctx context.Context) (net.Conn, error) { return cli.DialTrusted(ctx, b.config) }, Out: w, Token: token,
	}
	defer client.Close()
	return errors.Join(client.Do(ctx, []string{"INFO", "everything"}), client.Do(ctx, []string{"CLIENT", "LIST"}))
}

func (b *bundler) writeAPIResponse(ctx context.Context, w io.Writer, ask func(context.Context, *adminapi.Client) (any, error)) error {
	client, _, err := cli.ConnectAdmin(b.config)
	if err != nil {
		return err
	}
	defer client.Close()
	v, err := ask(ctx, client)
	if err != nil {
		return err
	}
	return writeJSON(w, v)
}

func httpGet(ctx context.Context, m machine.Machine, w io.Writer, url string) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	// The addresses are local, so ignore any HTTP proxy in the environment.
	client := http.Client{Transport: &http.Transport{DialContext: m.Dial, DisableKeepAlives: true}}
	resp, err := client.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("get %s: %s", url, resp.Status)
	}
	_, err = io.Copy(w, io.LimitReader(resp.Body, bundlePartMax+1))
	return err
}
