package server

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"slices"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/datanode"
	"github.com/atolldb/atoll/internal/access/awsrole"
	"github.com/atolldb/atoll/rpc"
)

// openDataNode translates the settings into a data node's configuration, and opens the node.
func (n *node) openDataNode(ctx context.Context, meta bool) error {
	c := n.config
	if err := n.dir.RecoverFromTestRename(); err != nil {
		return err
	}
	dir, err := n.dir.EnsureSubdir("data")
	if err != nil {
		return err
	}
	join := c.List("join")
	if meta { // Try the process's own metadata node first.
		join = append([]string{cli.DialableAddr(n.lis.cluster.Addr().String())}, join...)
	}
	conf := datanode.Config{
		Machine: c.Machine, Dir: dir, NodeID: n.dir.NodeID, Version: cli.Version, UpgradeHold: c.UpgradeHold, TimeoutScale: rpc.TimeoutScale(c.Int("timeout-scale")),
		RESPAddr: n.lis.advertised.resp, RESPTLSAddr: n.lis.advertised.respTLS, ClusterAddr: n.lis.advertised.cluster,
		Zone:         n.config.Text("zone"),
		Region:       n.config.Text("region"),
		RESPListener: n.lis.resp, RESPTLSListener: n.lis.respTLS, RESPSocket: n.lis.respSocket, SentinelListener: n.lis.sentinel, OpenHere: slices.Contains(c.Exposed, "resp-addr"), Join: join, Identity: n.identity,
		Group: uint32(c.Int("group")), DiscardData: c.Bool("discard-data"), BeginEmpty: c.Bool("begin-empty"), KeepJoining: meta, DirectLog: true,
		BalancerListener: n.lis.balancer, BalancerTLSListener: n.lis.balancerTLS, HandoffListener: n.mux.HandoffListener(), TrustedProxies: c.List("trusted-proxies"),
		BlockCacheBytes: c.Int("block-cache"), RowCacheBytes: int(c.Int("row-cache")), WriteBufferBytes: int(c.Int("write-buffer")), RunsBytes: int(config.CommandMemory(c)),
		EvictionBytes: int(config.EvictionMemory(c)), DirectReadsAbove: directReadsAbove(c, n.availableMemory()),
		AvailableMemoryBytes: n.availableMemory(), MemoryBudgetBytes: c.Int(config.MemoryKey),
		SegmentBytes: c.Int("log-segment"), RetainBytes: c.Int("log-retain"), RetainAge: c.Duration("log-retain-age"),
		ReserveBytes: uint64(c.Int("disk-reserve")), SyncRateBytes: c.Int("sync-rate"), CompareRateBytes: c.Int("compare-rate"), SavesKept: int(c.Int("saves-kept")),
		FlushGrace: c.Duration("flush-grace"), AutoSavesEvery: c.Duration("auto-saves-every"), AutoSavesKept: int(c.Int("auto-saves-kept")),
		Log:   n.log.With("part", "data"),
		Fatal: n.fatal, Shutdown: func() { n.stop() },
	}
	packed := func(kind string) (members, bytes int) {
		return int(c.Int("packed-" + kind + "-members")), int(c.Int("packed-" + kind + "-size"))
	}
	conf.Packed.Hash.Members, conf.Packed.Hash.Bytes = packed("hash")
	conf.Packed.List.Members, conf.Packed.List.Bytes = packed("list")
	conf.Packed.Set.Members, conf.Packed.Set.Bytes = packed("set")
	conf.Packed.ZSet.Members, conf.Packed.ZSet.Bytes = packed("zset")
	conf.Edge.MaxClients, conf.Edge.OutputBytes = int(c.Int("max-clients")), int(c.Int("output-max"))
	conf.Edge.Threads, conf.Edge.MemoryBytes = int(c.Int("io-threads")), int(c.Int("client-memory"))
	conf.Edge.Reader.BulkBytes = int(c.Int("bulk-max"))
	conf.Edge.IdleTimeout, conf.Edge.AuthTimeout = c.Duration("idle-timeout"), c.Duration("auth-timeout")
	conf.Edge.DrainTimeout = c.Duration("drain-wait")
	conf.Run.ForwardWrites, conf.Run.ViewStaleMax = c.Text("replica-writes") == "forward", c.Duration("view-stale-max")
	conf.Run.LoopBudget = c.Duration("loop-budget")
	conf.Run.ScriptTime, conf.Run.ScriptBytes = c.Duration("script-time"), int(c.Int("client-memory")/4)
	conf.Run.SecretBytesMin = int(c.Int("secret-bytes-min"))
	conf.Run.SentinelNames, conf.Run.SentinelToken = c.List("sentinel-names"), c.Bool("sentinel-token")
	if conf.Backup, err = backupConfig(c); err != nil {
		return err
	}
	conf.Backup.LogEvery = c.Duration("backup-log-every")
	if err := n.configureTLSFiles(&conf); err != nil {
		return err
	}
	n.data, err = datanode.Open(ctx, conf)
	if datanode.Damaged(err) {
		return fmt.Errorf("%w: if another node has a copy, run atoll node replace-data to sync from it", err)
	}
	if err != nil {
		return err
	}
	n.data.Register(n.grpc)
	n.data.Register(n.direct)
	return nil
}

// configureTLSFiles copies the resp-tls-* settings into a data node's configuration.
func (n *node) configureTLSFiles(conf *datanode.Config) error {
	if n.lis.respTLS == nil && n.lis.balancerTLS == nil {
		return nil
	}
	c, files := n.config, &conf.RESPTLS
	files.Cert, files.Key, files.ClientCA = c.Text("resp-tls-cert"), c.Text("resp-tls-key"), c.Text("resp-tls-client-ca")
	if files.Cert == "" || files.Key == "" {
		key := "resp-tls-addr"
		if n.lis.respTLS == nil {
			key = "balancer-tls-addr"
		}
		return fmt.Errorf("--%s needs --resp-tls-cert and --resp-tls-key", key)
	}
	switch c.Text("resp-tls-clients") {
	case "optional":
		files.Clients = tls.VerifyClientCertIfGiven
	case "required":
		files.Clients = tls.RequireAndVerifyClientCert
	}
	if (files.ClientCA == "") != (files.Clients == tls.NoClientCert) {
		return errors.New("--resp-tls-client-ca must be set if --resp-tls-clients is optional or required, and must not be set otherwise")
	}
	return nil
}

// backupConfig returns the backup credentials, encryption key and rate limit. Secrets are read from their files unless
// they are set directly.
func backupConfig(c *config.Config) (b datanode.BackupConfig, err error) {
	b = datanode.BackupConfig{Machine: c.Machine, AccessKey: c.Text("backup-access-key"), RateBytes: c.Int("backup-rate")}
	if b.Role, err = backupRole(c); err != nil {
		return b, err
	}
	if b.SecretKey, err = c.Secret("backup-secret-key"); err == nil {
		b.Key, err = c.Secret("backup-key")
	}
	return b, err
}

// backupRole returns the source of a role's credentials, or nil if backups use static keys.
func backupRole(c *config.Config) (*awsrole.Source, error) {
	kind := c.Text("backup-credentials")
	if kind == "keys" {
		return nil, nil
	}
	for _, key := range []string{"backup-access-key", "backup-secret-key", "backup-secret-key-file"} {
		if c.Text(key) != "" {
			return nil, config.KeyError(key, fmt.Errorf("it must not be set while backup-credentials is %s", kind))
		}
	}
	return awsrole.New(awsrole.Kind(kind), c.Machine, c.Getenv), nil
}
