package ctl

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// TLSCommand builds the "atoll tls" command.
func TLSCommand(p *cli.Program) *cobra.Command {
	c := cli.Group("tls", "Inspect and rotate the certificates used between nodes",
		tlsShow(p), tlsRenew(p), tlsFinish(p))
	c.Long = c.Short + `.

The certificate authority (CA) is created with the cluster, and nodes renew their certificates automatically. Rotate the
CA if a metadata node was removed or has lost its disk, or if a key may have leaked. Rotation needs no downtime:

  atoll tls renew     creates a new CA; every node renews its certificate, and both CAs are trusted
  atoll tls show      lists the nodes that have not renewed: start them, or remove them if they won't come back
  atoll tls finish    stops trusting the old CA; connections that use its certificates are closed within seconds

Remove a metadata node before tls renew, since every member receives the new CA. A node that is locked out can rejoin
with its data, using a new join token (atoll node invite --for ID).`
	return c
}

func tlsShow(p *cli.Program) *cobra.Command {
	return adminCommand(p, "show", "Show the certificate authority, and which nodes have certificates from it", cobra.NoArgs, nil,
		func(ctx context.Context, a *adminCall, _ []string) error {
			out, err := a.client.CertificateAuthority(ctx)
			if err != nil {
				return err
			}
			return a.printAuthority(out, out)
		})
}

func tlsRenew(p *cli.Program) *cobra.Command {
	c := adminCommand(p, "renew", "Start rotating the certificate authority", cobra.NoArgs, []string{"wait"},
		func(ctx context.Context, a *adminCall, _ []string) error {
			out, err := a.client.BeginCARotation(ctx, a.requestOptions()...)
			if err != nil {
				return err
			}
			a.warnLagging(out.Change)
			return a.printAuthority(out, out.Authority)
		})
	c.Long = c.Short + `.

Every node gets a certificate from the new CA automatically: at once, or when it is back. Both CAs are trusted, and
existing join tokens work, until you run atoll tls finish. There is no deadline for that.`
	return c
}

func tlsFinish(p *cli.Program) *cobra.Command {
	var force bool
	c := adminCommand(p, "finish", "Finish the rotation: stop trusting the old certificate authority", cobra.NoArgs, []string{"wait"},
		func(ctx context.Context, a *adminCall, _ []string) error {
			out, err := a.client.FinishCARotation(ctx, adminapi.FinishAuthority{Force: force}, a.requestOptions()...)
			if err != nil {
				return err
			}
			a.warnLagging(out.Change)
			return a.printAuthority(out, out.Authority)
		})
	c.Long = c.Short + ".\nThe command fails, and names the nodes, if some have not renewed. Existing join tokens become invalid."
	c.Flags().BoolVar(&force, "force", false, "finish even if that locks nodes out; they must then be invited again")
	return c
}

// printAuthority prints the cluster's CA and the nodes' certificates as tables. For JSON or YAML output, it prints the
// argument answer instead.
func (a *adminCall) printAuthority(answer any, of adminapi.Authority) error {
	if a.StructuredOutput() {
		return a.print(answer, nil)
	}
	t := &cli.Table{Header: []string{"AUTHORITY", "SHA256", "CREATED", "ENDS"}}
	t.Add(adminapi.AuthorityCurrent, of.Certificate.SHA256, of.Certificate.CreatedAt, of.Certificate.NotAfter)
	if of.Next != nil {
		t.Add(adminapi.AuthorityNext, of.Next.SHA256, of.Next.CreatedAt, of.Next.NotAfter)
	}
	nodes := &cli.Table{Header: []string{"NODE", "ROLES", "CERTIFICATE"}}
	var removed []string
	for _, n := range of.Nodes {
		nodes.Add(n.ID, n.Roles, n.Certificate)
		if n.Removed {
			removed = append(removed, n.ID)
		}
	}
	if err := a.printTables(t, nodes); err != nil {
		return err
	}
	a.printRotationHints(of, removed)
	return nil
}

// printRotationHints prints the next steps of a CA rotation on stderr.
func (a *adminCall) printRotationHints(of adminapi.Authority, removed []string) {
	late := strings.Join(of.Unrenewed, ", ")
	switch {
	case of.Next != nil && late != "":
		fmt.Fprintf(a.Stderr, "atoll: these nodes have not renewed their certificates yet: %s\n", late)
	case of.Next != nil:
		fmt.Fprintln(a.Stderr, "atoll: every node has renewed its certificate: now run atoll tls finish")
	case late != "":
		fmt.Fprintf(a.Stderr, "atoll: these nodes are locked out, because their certificates are not from the current certificate authority: %s; invite them again (atoll node invite --for ID), or remove them\n", late)
	}
	if len(removed) > 0 {
		fmt.Fprintf(a.Stderr, "atoll: these nodes were removed, but their certificates stay valid until the certificate authority is replaced: %s\n", strings.Join(removed, ", "))
	}
}
