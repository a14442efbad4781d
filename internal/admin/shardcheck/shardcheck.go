// Package shardcheck combines and describes the data nodes' lists of the requests that shards would refuse. The command line, the
// console and status share its wording.
package shardcheck

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/atolldb/atoll/rpc/adminapi"
)

// Restrictions says what a namespace gives up with its first split.
func Restrictions() []string {
	return []string{
		"with shards, transactions, scripts and most commands with several keys need them in one hash slot",
		"shards exclude search: the namespace can't have indexes, and the FT.* commands are refused",
	}
}

// Merge adds one node's requests to a list, and sorts the result by descending count.
func Merge(list, more []adminapi.RefusedRequest) []adminapi.RefusedRequest {
	for _, request := range more {
		i := slices.IndexFunc(list, func(r adminapi.RefusedRequest) bool {
			return r.Command == request.Command && r.Reason == request.Reason
		})
		if i < 0 {
			i = len(list)
			list = append(list, adminapi.RefusedRequest{Command: request.Command, Reason: request.Reason, AgoMs: request.AgoMs})
		}
		sum := &list[i]
		sum.Count += request.Count
		sum.AgoMs = min(sum.AgoMs, request.AgoMs)
		sum.Clients = mergeClients(sum.Clients, request.Clients)
	}
	slices.SortStableFunc(list, func(a, b adminapi.RefusedRequest) int { return cmp.Compare(b.Count, a.Count) })
	return list
}

func mergeClients(list, more []adminapi.RefusedClient) []adminapi.RefusedClient {
	for _, client := range more {
		i := slices.IndexFunc(list, func(c adminapi.RefusedClient) bool {
			c.Count = client.Count
			return c == client
		})
		if i < 0 {
			list = append(list, client)
		} else {
			list[i].Count += client.Count
		}
	}
	slices.SortStableFunc(list, func(a, b adminapi.RefusedClient) int { return cmp.Compare(b.Count, a.Count) })
	return list
}

// Describe returns the result of a dry run as lines of text.
func Describe(r *adminapi.RefusedCount) []string {
	lines := Restrictions()
	if r.WindowMs == 0 && r.Commands == 0 {
		lines = append(lines, "no node reports recent commands of the namespace, so none could be checked")
	} else {
		lines = append(lines, fmt.Sprintf("commands that would have been refused in the last %v: %d", wholeSeconds(r.WindowMs+999), r.Commands))
	}
	var listed uint64
	for _, request := range r.Requests {
		lines = append(lines, "  "+describeRequest(request))
		listed += request.Count
	}
	if listed > 0 && listed < r.Commands {
		lines = append(lines, fmt.Sprintf("  %d more are not listed", r.Commands-listed))
	}
	if r.WatchedMs > 0 {
		lines = append(lines, fmt.Sprintf("watched without a restart, failover or move for %v: requests that are sent less often may be missing", wholeSeconds(r.WatchedMs)))
	} else {
		lines = append(lines, "the time watched without a gap is unknown: requests from before a restart, failover or move may be missing")
	}
	if len(r.Unreported) > 0 {
		lines = append(lines, fmt.Sprintf("that leaves out the nodes %v, which don't report", r.Unreported))
	}
	if len(r.Unlisted) > 0 {
		lines = append(lines, fmt.Sprintf("the nodes %v gave only a count: to see commands and clients, finish the cluster's upgrade or try again", r.Unlisted))
	}
	return lines
}

func describeRequest(r adminapi.RefusedRequest) string {
	var clients []string
	var listed uint64
	for _, client := range r.Clients {
		clients = append(clients, fmt.Sprintf("%d from %s", client.Count, DescribeClient(client)))
		listed += client.Count
	}
	if listed < r.Count {
		clients = append(clients, fmt.Sprintf("%d from other clients", r.Count-listed))
	}
	return fmt.Sprintf("%s %s: %s; last seen %v ago", r.Command, r.Reason, strings.Join(clients, ", "), wholeSeconds(r.AgoMs))
}

// DescribeClient returns a text such as: 10.0.0.7 (name "mailer", token t-1).
func DescribeClient(c adminapi.RefusedClient) string {
	var details []string
	if c.Name != "" {
		details = append(details, fmt.Sprintf("name %q", c.Name))
	}
	if c.Library != "" {
		details = append(details, fmt.Sprintf("library %q", c.Library))
	}
	if c.TokenID != "" {
		details = append(details, "token "+c.TokenID)
	}
	if len(details) == 0 {
		return c.Host
	}
	return c.Host + " (" + strings.Join(details, ", ") + ")"
}

func wholeSeconds(ms int64) time.Duration { return time.Duration(ms/1000) * time.Second }
