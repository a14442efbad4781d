package exporter

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/importer/scan"
	"github.com/atolldb/atoll/internal/redis/keytype"
)

// databasesMax is the number of a namespace's databases.
const databasesMax = 16

// server says what the target can store. All nodes of a cluster are assumed to be alike.
type server struct {
	product      string // Such as "Redis 7.0.15".
	kvrocks      bool
	atoll        bool
	before7      bool // Redis before 7.0 reads an older RDB version, and its streams have no counters.
	databases    int
	routes       routes
	deniesSelect bool // It may have more databases.
	mapped       bool // The routes are from Config.Databases.

	fieldExpiry, functions, search bool
	serverAlias                    bool // Its functions may call "redis" also "server".

	types [keytype.End]support

	// denied has the error for each of the rights that the target denies. See probeRights.
	denied      map[string]error
	rightsKnown bool

	mirrorsBits, bitOrderKnown bool // See probeBitOrder.
}

// support says how the target takes the values of a type.
type support struct{ restore, commands bool }

// inspect finds out what the target is. It is not retried, since the usual cause of an error is a wrong address or password.
func (t *target) inspect(ctx context.Context) error {
	conn, err := t.To.Dial(ctx)
	if err != nil {
		return fmt.Errorf("connect to the target: %w", err)
	}
	defer func() { _ = conn.Close() }()
	info, err := scan.ReadInfo(ctx, conn)
	if err == nil {
		t.clustered, err = importer.InCluster(ctx, conn, info)
	}
	if err == nil {
		t.server, err = probeServer(ctx, conn, info)
	}
	if err == nil {
		err = t.routeDatabases(ctx, conn)
	}
	if err == nil {
		t.fence, err = t.chooseFence(ctx, conn)
	}
	if err != nil {
		return fmt.Errorf("inspect the target: %w", err)
	}
	if t.server.atoll {
		if err := t.checkAtollTarget(ctx, info); err != nil {
			return err
		}
	}
	switch {
	case info["redis_mode"]+info["server_mode"] == "sentinel":
		return errors.New("the target is a Sentinel: give the address of the primary")
	case info.IsReplica() && !t.clustered:
		return errReplica
	}
	return nil
}

func probeServer(ctx context.Context, conn *importer.Conn, info scan.Info) (s server, err error) {
	for _, product := range []string{"Redis", "Valkey", "Kvrocks", "Atoll"} { // All of them also report a version of Redis.
		if version, ok := info[strings.ToLower(product)+"_version"]; ok {
			s.product = product + " " + version
		}
	}
	s.kvrocks = info.IsKvrocks()
	_, s.atoll = info["atoll_version"]
	major, _, _ := strings.Cut(info["redis_version"], ".")
	if n, err := strconv.Atoi(major); err == nil && !s.kvrocks {
		s.before7 = n < 7
	}
	s.serverAlias = s.atoll || info["valkey_version"] != ""
	has := func(name string) (found bool) {
		if err == nil {
			found, err = hasCommand(ctx, conn, name)
		}
		return found
	}
	s.fieldExpiry = has("HPEXPIREAT")
	s.functions = has("FCALL")
	s.search = has("FT.CREATE")
	for kind := range keytype.All() {
		row := encodings[kind]
		if row.probe != "" && !has(row.probe) {
			continue
		}
		// Kvrocks' RESTORE knows five types, reads the negative integers of a packed collection as positive ones, shifts expiry
		// times, and bypasses its search indexes.
		s.types[kind].restore = !s.kvrocks && !s.before7 && (!row.atollDump || s.atoll)
		s.types[kind].commands = row.build != nil
	}
	return s, err
}

// hasCommand sends a command without the arguments that it needs. Hosted servers have many ways to say that they lack a command, so
// only the refusals that imply its existence count.
func hasCommand(ctx context.Context, conn *importer.Conn, name string) (bool, error) {
	_, err := conn.Do(ctx, name)
	if !importer.Refused(err) {
		return false, err
	}
	reply, _ := errors.AsType[importer.ReplyError](err)
	return hasCode(reply, "NOPERM") || strings.Contains(strings.ToLower(string(reply)), "wrong number of arguments"), nil
}

// routeDatabases decides where each database goes. It leaves conn in database 0.
func (t *target) routeDatabases(ctx context.Context, conn *importer.Conn) (err error) {
	s := &t.server
	s.mapped = t.Databases != nil
	highest := slices.Max(mappingOf(t.Databases).targets())
	if s.databases, err = countDatabases(ctx, conn, max(databasesMax, highest+1)); err != nil {
		return err
	}
	_, refusal := conn.Do(ctx, "SELECT", "0")
	if refusal != nil && !importer.Refused(refusal) {
		return refusal
	}
	s.deniesSelect = isDenial(refusal)
	if s.mapped && highest >= s.databases && s.deniesSelect {
		return fmt.Errorf("--map names database %d: %w", highest, refusal)
	}
	if s.mapped && highest >= s.databases {
		return fmt.Errorf("--map names database %d, but the target's last is %d", highest, s.databases-1)
	}
	s.routes = newRoutes(t.Databases, s.databases)
	return nil
}

// countDatabases returns how many databases the server has, up to most. Kvrocks accepts any SELECT, and ignores it.
func countDatabases(ctx context.Context, conn *importer.Conn, most int) (int, error) {
	if _, err := conn.Do(ctx, "SELECT", "-1"); !importer.Refused(err) {
		return 1, err
	}
	for db := 1; db < most; db++ {
		if _, err := conn.Do(ctx, "SELECT", strconv.Itoa(db)); importer.Refused(err) {
			return db, nil
		} else if err != nil {
			return 0, err
		}
	}
	return most, nil
}

func (t *target) warnIfEvicting() {
	for _, n := range t.nodes {
		policy := n.info["maxmemory_policy"]
		if policy != "" && policy != "noeviction" && n.info["maxmemory"] != "0" {
			t.Log.Warn("the target evicts keys when it is full, and these would be missing", "target", n.address.Host, "maxmemory-policy", policy)
		}
	}
}
