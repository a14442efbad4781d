package adminapi

import (
	"context"
	"net/http"
)

// The severities of problems, the worst first. A verdict is the worst severity among a cluster's problems, or VerdictOK.
const (
	SeverityCritical = "critical" // clients are refused, or data is at risk
	SeverityUnknown  = "unknown"  // something can't be checked, and may hide a critical problem
	SeverityWarning  = "warning"  // an operator should act before it gets worse
	VerdictOK        = "ok"
)

// Diagnosis is everything that is wrong with a cluster, as the metadata service sees it.
type Diagnosis struct {
	Verdict  string           `json:"verdict" enum:"ok,warning,unknown,critical" doc:"the worst severity among the problems"`
	Problems []ClusterProblem `json:"problems" doc:"the problems, most severe first; after 20 with the same code, one more entry counts the rest"`
}

// ClusterProblem is one thing that is wrong with a cluster.
type ClusterProblem struct {
	Code     string `json:"code" doc:"stable name of the kind of problem; later releases may add codes"`
	Severity string `json:"severity" enum:"warning,unknown,critical"`
	Subject  string `json:"subject,omitempty" doc:"what the problem concerns, such as node data-2, group 1 or namespace acme; absent for the whole cluster"`
	Summary  string `json:"summary" doc:"what is wrong"`
	Action   string `json:"action" doc:"the recommended action"`
}

// Problems returns what is wrong with the cluster.
func (c *Client) Problems(ctx context.Context) (Diagnosis, error) {
	return call[Diagnosis](ctx, c, http.MethodGet, at("/v1/problems"), nil)
}
