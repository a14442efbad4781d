package exporter

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/importer/scan"
	"github.com/atolldb/atoll/internal/follow"
)

// A primary that was replaced goes on accepting writes until it learns of its successor, and then loses them. It shows two signs: its
// Sentinels announce another address, and it lacks the replica that was promoted.
const (
	// helloChannel is where each Sentinel announces the primary, every two seconds, on all servers that it watches.
	helloChannel = "__sentinel__:hello"
	helloWait    = 4 * time.Second
	// replicaMemory is how long a replica that has left is missed.
	replicaMemory = 10 * time.Minute
	// replicaWaitMS bounds the wait for the target's replicas at the end.
	replicaWaitMS = "5000"
)

// onlineReplicas counts the replicas that have finished their full sync. Kvrocks shows no state.
func onlineReplicas(info scan.Info) (count int) {
	connected, _ := strconv.Atoi(info["connected_slaves"])
	for i := range connected {
		line := info["slave"+strconv.Itoa(i)]
		if !strings.Contains(line, "state=") || strings.Contains(line, "state=online") {
			count++
		}
	}
	return count
}

// countReplicas updates the state's memory of replicas. It fails if the node has become a replica itself.
func (n *node) countReplicas(ctx context.Context) error {
	info, err := scan.ReadInfoSections(ctx, n.conn, "replication")
	if err != nil {
		return n.explain("INFO", err)
	}
	if info.IsReplica() {
		return fmt.Errorf("%w: %s: %w", follow.ErrTargetLost, n.address.Host, errReplica)
	}
	n.replicas = onlineReplicas(info)
	n.confirmed = n.replicas
	if n.replicas >= n.state.Replicas || time.Since(time.Unix(n.state.ReplicasSeen, 0)) > replicaMemory {
		n.state.Replicas = n.replicas
		n.state.ReplicasSeen = time.Now().Unix()
	}
	return nil
}

// awaitReplicas waits until the replicas have all writes of this connection, if the target can tell.
func (t *target) awaitReplicas(ctx context.Context) error {
	return t.eachNode(func(n *node) error {
		if err := n.countReplicas(ctx); err != nil || n.replicas == 0 || t.server.kvrocks {
			return err
		}
		reply, err := n.do(ctx, "WAIT", strconv.Itoa(n.replicas), replicaWaitMS)
		if importer.Refused(err) && !isTransient(err) {
			t.Log.Warn("can't ask whether the target's replicas have the last writes", "err", err)
			return nil
		}
		confirmed, _ := reply.(int64)
		n.confirmed = int(confirmed)
		return err
	})
}

// reportUnconfirmed lists the primaries that lack a replica, or whose replicas lack the last writes. The replicas of a cluster may move
// to other primaries, and its failovers show as redirections.
func (t *target) reportUnconfirmed() (report importer.Report) {
	for _, n := range t.nodes {
		if n.confirmed < n.replicas || n.replicas < n.state.Replicas && !t.clustered {
			report = report.With(importer.LeftOut, "confirmation by all replicas of the target", n.address.Host)
		}
	}
	return report
}

func (e *Export) refuseUnconfirmed() error {
	report := e.target.reportUnconfirmed()
	if len(report) == 0 || e.LeaveOut {
		return nil
	}
	return fmt.Errorf("a replica of the target %s has left or lags, and may have replaced it: give the address of the present primary, "+
		"or repeat the command once the replica is back, or with --leave-out to finish without it", report[0].Names[0])
}

// checkPrimary fails if the Sentinels of the target announce another primary.
func (t *target) checkPrimary(ctx context.Context) error {
	if t.clustered || !t.Finish { // A run that goes on following notices when the primary is demoted.
		return nil
	}
	n := t.nodes[0]
	reply, err := n.do(ctx, "PUBSUB", "NUMSUB", helloChannel)
	if isTransient(err) {
		return err
	}
	counts, _ := reply.([]any)
	if len(counts) != 2 || counts[1] == int64(0) {
		return nil
	}
	if err := n.countReplicas(ctx); err != nil {
		return err
	}
	sentinels, _ := counts[1].(int64)
	announced, err := n.listenToSentinels(ctx, int(sentinels))
	if err != nil || announced == "" || n.mayHaveAddress(announced) {
		return err
	}
	return fmt.Errorf("the Sentinels of the target %s announce %q as the primary: repeat the command with that address. If it is the same server, connect its replicas first", n.address.Host, announced)
}

// mayHaveAddress allows for a server that the export reaches under another name than its Sentinels do, as long as it has replicas.
func (n *node) mayHaveAddress(address string) bool {
	_, port, _ := net.SplitHostPort(address)
	return slices.Contains([]string{n.address.Host, n.conn.RemoteAddr().String()}, address) || port == n.info["tcp_port"] && n.replicas > 0
}

// listenToSentinels returns the address in the announcement with the highest epoch, or "" if it hears none. If the node has no replica,
// a failover may be under way, so it listens until the Sentinels would have noticed the promotion.
func (n *node) listenToSentinels(ctx context.Context, sentinels int) (primary string, err error) {
	conn, err := n.address.Dial(ctx)
	if err != nil {
		return "", n.explain("connect", err)
	}
	defer func() { _ = conn.Close() }()
	if _, err := conn.Do(ctx, "SUBSCRIBE", helloChannel); importer.Refused(err) {
		return "", nil
	} else if err != nil {
		return "", n.explain("SUBSCRIBE", err)
	}
	listening, cancel := context.WithTimeout(ctx, helloWait)
	defer cancel()
	defer context.AfterFunc(listening, func() { _ = conn.Close() })()
	heard := map[string]bool{}
	newest := int64(-1)
	for len(heard) < sentinels || n.replicas == 0 {
		reply, err := conn.ReadReply()
		if err != nil && errors.Is(listening.Err(), context.DeadlineExceeded) {
			break
		}
		if err != nil {
			return "", n.explain("SUBSCRIBE", err)
		}
		h, valid := parseHello(reply)
		if !valid {
			continue
		}
		heard[h.sentinel] = true
		if h.epoch > newest {
			newest = h.epoch
			primary = h.primary
		}
	}
	return primary, nil
}

// hello is an announcement of a Sentinel.
type hello struct {
	sentinel, primary string
	epoch             int64
}

// parseHello reads a message of the form "ip,port,id,epoch,name,primary's ip,primary's port,primary's epoch".
func parseHello(reply any) (h hello, valid bool) {
	message, _ := reply.([]any)
	if len(message) != 3 {
		return h, false
	}
	text, _ := message[2].([]byte)
	fields := strings.Split(string(text), ",")
	if len(fields) != 8 {
		return h, false
	}
	epoch, err := strconv.ParseInt(fields[7], 10, 64)
	return hello{sentinel: fields[2], primary: net.JoinHostPort(fields[5], fields[6]), epoch: epoch}, err == nil
}
