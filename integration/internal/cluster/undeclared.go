package cluster

// Undeclare makes a node of a Declared cluster with one metadata node start as in the manual. The first node then founds the cluster
// without peers, and the others join with invitations.
func (p *Process) Undeclare() {
	flags := []string{"--cluster-secret", "--bootstrap-expect"}
	if FlagValue(p.Args, "--node-id") == "meta-1" {
		flags = append(flags, "--join")
	}
	p.Args = WithoutFlags(p.Args, flags...)
}
