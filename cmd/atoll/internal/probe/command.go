package probe

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/internal/host/machine"
)

// answerWait is how long the node has to answer after the wait is over.
const answerWait = 15 * time.Second

// ReserveStopCommand builds "atoll node reserve-stop". It is for hooks in Atoll's image, which has no HTTP client.
func ReserveStopCommand(p *cli.Program) *cobra.Command {
	var within time.Duration
	c := p.Command("reserve-stop", "Wait until this machine's node is safe to stop, and reserve the stop", cobra.NoArgs, []string{config.FileKey, "probe-addr"},
		func(ctx context.Context, c *config.Config, _ []string) error {
			if c.Text("probe-addr") == "" {
				return config.KeyError("probe-addr", errors.New("the setting is missing: give the address at which the node serves its probes"))
			}
			reserved, err := requestStop(ctx, c.Machine, cli.DialableAddr(c.Text("probe-addr")), within)
			if err != nil {
				return err
			}
			fmt.Fprintf(p.Stdout, "safe to stop, and reserved for %s\n", reserved)
			return nil
		})
	c.Long = c.Short + `.

A node is safe to stop if the metadata service keeps its quorum without it, and its group keeps a primary and min-insync
members. For ` + reservedFor.String() + ` after this command succeeds, the other nodes count the node as stopping when they are asked the same.
The node itself goes on serving until you stop it.`
	config.AddDuration(c.Flags(), &within, "within", time.Minute, "how long to wait until the node is safe to stop")
	config.SetBounds(c.Flags(), "within", "0s", WaitMax.String())
	return c
}

// requestStop asks the node at addr to reserve its stop, and returns for how long it has.
func requestStop(ctx context.Context, m machine.Machine, addr string, wait time.Duration) (reserved string, err error) {
	ctx, cancel := context.WithTimeout(ctx, wait+answerWait)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+addr+"/safe-to-stop?wait="+wait.String(), nil)
	if err != nil {
		return "", err
	}
	client := http.Client{Transport: &http.Transport{DialContext: m.Dial, DisableKeepAlives: true}} // A request through a proxy wouldn't be local.
	response, err := client.Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	reason, err := io.ReadAll(io.LimitReader(response.Body, 1<<10))
	reserved = response.Header.Get(reservedHeader)
	switch {
	case err != nil:
		return "", fmt.Errorf("read the answer of %s: %w", addr, err)
	case response.StatusCode == http.StatusServiceUnavailable:
		return "", fmt.Errorf("the node is not safe to stop: %s", strings.TrimSpace(string(reason)))
	case response.StatusCode != http.StatusOK:
		return "", fmt.Errorf("%s returned HTTP status %s: check that this address is the node's probe-addr", addr, response.Status)
	case reserved == "":
		return "", fmt.Errorf("the node at %s is safe to stop, but has not reserved the stop, so another node may stop at the same time: it runs an earlier release, or this command was not run on its machine", addr)
	}
	return reserved, nil
}
