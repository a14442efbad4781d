package released

import (
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
)

// fillFormat5Metadata uses the settings and rules that format version 5 adds.
func fillFormat5Metadata(p *cluster.Process) {
	p.T.Helper()
	for _, command := range []string{
		"ns update globex --broadcast-events on",
		"token create acme --secret a-token-that-may-not-migrate --rules=-migrate",
		"access set unverified --claim email=guest@example.com --role viewer --allow-unverified-email",
		"cluster update --default-limit keys=2000000",
		"ns create gone --secret the-secret-of-a-reused-name",
	} {
		mustRun(p, strings.Fields(command)...)
	}
}

// fillFormat5Keys writes a summary of expired samples, a search setting, and documents with languages of their own.
func fillFormat5Keys(t *testing.T, p *cluster.Process) {
	t.Helper()
	fillExpiringSeries(t, p)
	for _, command := range [][]any{
		{"FT.CONFIG", "SET", "DEFAULT_DIALECT", 2},
		{"FT.CREATE", "places", "PREFIX", 1, "place:", "SCHEMA", "name", "TEXT", "code", "TAG"},
		{"HSET", "place:1", "name", "北京天气", "__language", "chinese", "__score", 0.5},
		{"HSET", "place:2", "name", "İzmir", "code", "İZM"},
		{"HSET", "place:3", "name", "i\u0307stanbul", "code", "i\u0307st"},
	} {
		mustDo(p, indexedNamespace, command...)
	}
}

// format5Answers returns lines with the search setting, and with the documents that their own words find.
func format5Answers(t *testing.T, p *cluster.Process) []string {
	t.Helper()
	search := &keyReader{t: t, c: p.Redis(secretOf(indexedNamespace), func(o *redis.Options) { o.Protocol = 2 })}
	search.at = "answer settings"
	search.add("FT.CONFIG", "GET", "DEFAULT_DIALECT")
	search.at = "answer in Chinese"
	search.add("FT.SEARCH", "places", "北京", "NOCONTENT", "LANGUAGE", "chinese")
	for _, query := range []string{"İzmir", "@code:{İZM}", "i\u0307stanbul", "@code:{i\u0307st}"} {
		search.at = "answer " + query
		search.add("FT.SEARCH", "places", query, "NOCONTENT")
	}
	return search.lines
}
