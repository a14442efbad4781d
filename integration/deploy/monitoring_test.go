package deploy

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/porttest"
)

const (
	alertsFile    = "../../deploy/prometheus/alerts.yml"
	dashboardFile = "../../deploy/grafana/atoll.json"
)

// alert is a rule of alerts.yml.
type alert struct {
	Alert, Expr         string
	Labels, Annotations map[string]string
}

func readAlerts(t *testing.T) []alert {
	t.Helper()
	var file struct {
		Groups []struct{ Rules []alert }
	}
	if err := yaml.Unmarshal([]byte(cluster.ReadText(alertsFile)), &file); err != nil {
		t.Fatal(err)
	}
	var list []alert
	for _, g := range file.Groups {
		list = append(list, g.Rules...)
	}
	if len(list) == 0 {
		t.Fatal("there are no alerts")
	}
	return list
}

// readPanels returns the expressions of the dashboard, with Grafana's variables filled in.
func readPanels(t *testing.T) []string {
	t.Helper()
	var board struct {
		Panels []struct {
			Title   string
			Targets []struct{ Expr string }
		}
	}
	if err := json.Unmarshal([]byte(cluster.ReadText(dashboardFile)), &board); err != nil {
		t.Fatal(err)
	}
	fill := strings.NewReplacer("$__rate_interval", "1m", "$namespace", ".*")
	var list []string
	for _, p := range board.Panels {
		for _, target := range p.Targets {
			list = append(list, fill.Replace(target.Expr))
		}
	}
	if len(list) == 0 {
		t.Fatal("there are no panels")
	}
	return list
}

// monitored is a cluster of two processes with metrics, after a little traffic of every kind.
type monitored struct {
	server, replica *cluster.Process
	addrs           []string // metrics addresses
	token           string
}

func startMonitored(t *testing.T) *monitored {
	t.Helper()
	m := &monitored{addrs: porttest.Addrs(t, 2)}
	m.server = cluster.StartServer(t, "--metrics-addr", m.addrs[0])
	m.replica = m.server.StartDataNode("--metrics-addr", m.addrs[1])
	m.replica.WaitReady()
	m.token = m.server.CreateNamespace("acme")
	ctx := context.Background()
	for _, p := range []*cluster.Process{m.server, m.replica} {
		for _, words := range [][]any{{"SET", "k", "v"}, {"GET", "k"}, {"HSET", "h", "f", "v"}, {"ZADD", "z", 1, "m"}} {
			if _, err := p.Do(ctx, m.token, words...); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := p.Do(ctx, m.server.AdminToken(), "SAVE"); err != nil {
			t.Fatal(err)
		}
		if _, err := p.Do(ctx, m.token, "HGET", "k", "f"); err == nil {
			t.Fatal("HGET of a string succeeded")
		}
		if _, err := p.Do(ctx, "no-token-of-this-cluster", "PING"); err == nil {
			t.Fatal("a wrong token was taken")
		}
	}
	m.server.MustCLI("ns", "list")
	return m
}

// kinds returns the Prometheus type of every metric that the processes serve.
func (m *monitored) kinds(t *testing.T) map[string]string {
	t.Helper()
	all := map[string]string{}
	for _, addr := range m.addrs {
		text, err := cluster.HTTPGet(context.Background(), "http://"+addr+"/metrics")
		if err != nil {
			t.Fatal(err)
		}
		for s := bufio.NewScanner(strings.NewReader(text)); s.Scan(); {
			if words := strings.Fields(s.Text()); len(words) == 4 && words[0] == "#" && words[1] == "TYPE" {
				all[words[2]] = words[3]
			}
		}
	}
	return all
}

// TestDocumentedMetricsExist compares the metrics in the alerts, the dashboard and the reference with those that nodes
// serve.
func TestDocumentedMetricsExist(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	place := t.TempDir() // removed after the nodes have ended
	cluster.TolerateStalls(t)
	m := startMonitored(t)
	m.server.UseLongLease()
	m.server.MustCLI("backup", "schedule", "--to", place)
	m.server.MustCLI("ns", "create", "sharded", "--shards", "2")
	m.server.StartDataNode("--region", "west").WaitReady()
	told := map[string]string{}
	for _, line := range regexp.MustCompile("(?m)^\\| `(\\w+)").FindAllStringSubmatch(cluster.ReadText("../../docs/reference/metrics.md"), -1) {
		// The page gives the kinds by this rule.
		switch name := line[1]; {
		case strings.HasSuffix(name, "_total"):
			told[name] = "counter"
		case strings.HasSuffix(name, "_duration_seconds"):
			told[name] = "histogram"
		default:
			told[name] = "gauge"
		}
	}
	var served map[string]string
	// The metrics of followers, groups and backups appear a little later.
	m.replica.RetryUntil("told of by every metric", func(context.Context) error {
		served = m.kinds(t)
		for name := range told {
			if served[name] == "" {
				return fmt.Errorf("the reference lists %s, which nobody serves", name)
			}
		}
		return nil
	})
	for name, kind := range served {
		if strings.HasPrefix(name, "atoll_") && told[name] != kind {
			t.Errorf("the reference calls %s a %q, and it is a %s", name, told[name], kind)
		}
	}
	names := regexp.MustCompile(`\b(?:atoll|go|process)_[a-z0-9_]+`)
	used := 0
	check := func(where, expr string) {
		for _, name := range names.FindAllString(expr, -1) {
			used++
			base := strings.TrimSuffix(name, "_bucket")
			if served[name] == "" && (base == name || served[base] != "histogram") {
				t.Errorf("%s uses %s, which nobody serves", where, name)
			}
		}
	}
	for _, a := range readAlerts(t) {
		check(a.Alert, a.Expr)
		if a.Annotations["summary"] == "" || a.Annotations["action"] == "" || a.Labels["severity"] == "" {
			t.Errorf("%s lacks a summary, an action or a severity", a.Alert)
		}
	}
	for _, expr := range readPanels(t) {
		check("the dashboard", expr)
	}
	if used < 50 {
		t.Errorf("only %d uses of metrics were found", used)
	}
	m.checkBusyStages()
}

// checkBusyStages checks that the primary has spent time on commits and on the flush of its save, and the replica on applying.
func (m *monitored) checkBusyStages() {
	const series, positive = `atoll_store_busy_seconds_total\{stage="%s"\} %s`, `.*[1-9].*`
	m.server.WantMetric(m.addrs[0], fmt.Sprintf(series, "commit", positive))
	m.server.WantMetric(m.addrs[0], fmt.Sprintf(series, "flush", positive))
	m.replica.WantMetric(m.addrs[1], fmt.Sprintf(series, "commit", "0"))
	m.replica.WantMetric(m.addrs[1], fmt.Sprintf(series, "apply", positive))
}

func TestDashboardCoversOperations(t *testing.T) {
	all := strings.Join(readPanels(t), "\n")
	for _, name := range []string{
		"atoll_problems", "atoll_group_in_sync_members", "atoll_group_failovers_total", "atoll_backup_age_seconds", "atoll_disk_used_bytes",
		"atoll_group_free_bytes", "atoll_control_moves", "atoll_handoff_failed_total", "atoll_region_lag_seconds", "atoll_store_busy_seconds_total",
	} {
		if !strings.Contains(all, name) {
			t.Errorf("no panel shows %s", name)
		}
	}
}

// prometheus is a real Prometheus that scrapes a cluster.
type prometheus struct {
	t    *testing.T
	addr string
}

func startPrometheus(t *testing.T, targets []string) *prometheus {
	t.Helper()
	p := &prometheus{t: t, addr: porttest.Addr(t)}
	rules, err := filepath.Abs(alertsFile)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	config := filepath.Join(dir, "prometheus.yml")
	text := fmt.Sprintf("global: {scrape_interval: 2s, scrape_timeout: 2s, evaluation_interval: 2s}\nrule_files: [%q]\n"+
		"scrape_configs: [{job_name: atoll, static_configs: [{targets: [%q]}]}]\n", rules, strings.Join(targets, `", "`))
	text = strings.ReplaceAll(text, `\"`, `"`)
	if err := os.WriteFile(config, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command("prometheus", "--config.file", config, "--storage.tsdb.path", filepath.Join(dir, "data"), "--web.listen-address", p.addr)
	var log strings.Builder
	cmd.Stdout, cmd.Stderr = &log, &log
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Kill() // its data is temporary
		_ = cmd.Wait()
		if t.Failed() {
			t.Log(cluster.Tail(log.String()))
		}
	})
	return p
}

// query evaluates an expression now, and returns how many series it has.
func (p *prometheus) query(ctx context.Context, expr string) (int, error) {
	text, err := cluster.HTTPGet(ctx, "http://"+p.addr+"/api/v1/query?query="+url.QueryEscape(expr))
	if err != nil {
		return 0, err
	}
	var answer struct {
		Status string
		Data   struct {
			ResultType string
			Result     []json.RawMessage
		}
	}
	if err := json.Unmarshal([]byte(text), &answer); err != nil || answer.Status != "success" || answer.Data.ResultType != "vector" {
		return 0, fmt.Errorf("%s: %v %s", expr, err, text)
	}
	return len(answer.Data.Result), nil
}

// rules returns the health of every rule that was evaluated.
func (p *prometheus) rules(ctx context.Context) (map[string]string, error) {
	text, err := cluster.HTTPGet(ctx, "http://"+p.addr+"/api/v1/rules")
	if err != nil {
		return nil, err
	}
	var answer struct {
		Data struct {
			Groups []struct {
				Rules []struct{ Name, Health, LastError string }
			}
		}
	}
	if err := json.Unmarshal([]byte(text), &answer); err != nil {
		return nil, err
	}
	health := map[string]string{}
	for _, g := range answer.Data.Groups {
		for _, r := range g.Rules {
			health[r.Name] = strings.TrimSpace(r.Health + " " + r.LastError)
		}
	}
	return health, nil
}

// TestPrometheus lets a real Prometheus scrape a cluster. All rules evaluate, a healthy cluster raises no alert, every
// dashboard panel has data, and a dead replica is noticed.
func TestPrometheus(t *testing.T) {
	sizetest.LongOnly(t)
	cluster.NeedProgram(t, "prometheus")
	cluster.NeedProgram(t, "promtool")
	cluster.UseMemoryDisk(t, 1<<30) // Other tests fill and slow down the machine's disk, which rightly raises alerts.
	if out, err := exec.Command("promtool", "check", "rules", alertsFile).CombinedOutput(); err != nil {
		t.Fatalf("promtool: %v\n%s", err, out)
	}
	place := t.TempDir() // removed after the nodes have ended
	m := startMonitored(t)
	m.server.MustCLI("backup", "schedule", "--to", place)
	p := startPrometheus(t, m.addrs)
	alerts := readAlerts(t)
	m.server.RetryUntil("scraped, with every rule evaluated", func(ctx context.Context) error {
		health, err := p.rules(ctx)
		if err != nil {
			return err
		}
		for _, a := range alerts {
			if health[a.Alert] != "ok" {
				return fmt.Errorf("%s: %q", a.Alert, health[a.Alert])
			}
		}
		if n, err := p.query(ctx, `up{job="atoll"} == 1`); n != 2 {
			return fmt.Errorf("%d targets are up: %v", n, err)
		}
		return nil
	})
	m.server.RetryUntil("shown in every panel", func(ctx context.Context) error {
		empty := map[string]bool{}
		for _, expr := range readPanels(t) {
			n, err := p.query(ctx, expr)
			if err != nil {
				return err
			}
			if n == 0 {
				empty[expr] = true
			}
		}
		if len(empty) > 0 {
			return fmt.Errorf("nothing of %s", strings.Join(slices.Sorted(maps.Keys(empty)), "; "))
		}
		return nil
	})
	m.server.RetryUntil("free of alerts", func(ctx context.Context) error {
		for _, a := range alerts {
			n, err := p.query(ctx, a.Expr)
			if err != nil {
				return err
			}
			if n > 0 {
				return fmt.Errorf("%s is raised", a.Alert)
			}
		}
		return nil
	})
	m.replica.Kill()
	for _, name := range []string{"AtollDown", "AtollNodeMissing"} {
		i := slices.IndexFunc(alerts, func(a alert) bool { return a.Alert == name })
		m.server.RetryUntil("missed by "+name, func(ctx context.Context) error {
			n, err := p.query(ctx, alerts[i].Expr)
			if n == 0 {
				return fmt.Errorf("%s isn't raised: %v", name, err)
			}
			return nil
		})
	}
}

// TestAlerts runs promtool's unit tests in testdata, which say when each alert fires and when it doesn't.
func TestAlerts(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	cluster.NeedProgram(t, "promtool")
	if out, err := exec.CommandContext(t.Context(), "promtool", "test", "rules", "testdata/alerts/rules.yml").CombinedOutput(); err != nil {
		t.Errorf("promtool: %v\n%s", err, out)
	}
}

// TestMetricsAreOptIn checks that nothing listens without --metrics-addr, and that the port serves only metrics.
func TestMetricsAreOptIn(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	cluster.NeedProgram(t, "ss")
	addr := porttest.Addr(t)
	s := cluster.StartServer(t)
	listeners := func() int {
		out, err := exec.Command("ss", "--listening", "--tcp", "--numeric", "--processes").Output()
		cluster.Must(t, err)
		return strings.Count(string(out), fmt.Sprintf("pid=%d,", s.PID()))
	}
	without := listeners()
	s.Stop()
	s.Args = []string{"--metrics-addr", addr}
	s.Restart()
	if with := listeners(); with != without+1 {
		t.Errorf("the server listens on %d ports with --metrics-addr, and on %d without", with, without)
	}
	if code := cluster.HTTPStatus(t, "http://"+addr+"/debug/pprof/"); code != http.StatusNotFound {
		t.Errorf("another path: %d", code)
	}
	if code := cluster.HTTPStatus(t, "http://"+addr+"/metrics"); code != http.StatusOK {
		t.Errorf("/metrics: %d", code)
	}
	began := time.Now()
	s.Stop()
	t.Logf("stopped after %v", time.Since(began).Round(time.Millisecond))
}

// TestMonitoringProfile checks that the files of the compose monitoring profile fit together: the configurations are
// valid, every mounted file exists, and every scrape target is a service of the project.
func TestMonitoringProfile(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	cluster.NeedProgram(t, "promtool")
	if out, err := exec.Command("promtool", "check", "config", "../../deploy/prometheus/prometheus.yml").CombinedOutput(); err != nil {
		t.Errorf("promtool: %v\n%s", err, out)
	}
	cluster.NeedProgram(t, "docker-compose")
	out, err := exec.Command("docker-compose", "-f", "../../deploy/compose/docker-compose.yml", "--profile", "monitoring", "config").Output()
	if err != nil {
		t.Fatalf("docker-compose: %v\n%s", err, out)
	}
	var project struct {
		Services map[string]struct {
			Environment map[string]string
		}
	}
	if err := yaml.Unmarshal(out, &project); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"prometheus", "grafana"} {
		if _, ok := project.Services[name]; !ok {
			t.Errorf("there is no service %s", name)
		}
	}
	targets := regexp.MustCompile(`"([\w-]+):(\d+)"`).FindAllStringSubmatch(cluster.ReadText("../../deploy/prometheus/prometheus.yml"), -1)
	if len(targets) != 6 {
		t.Errorf("%d targets", len(targets))
	}
	for _, target := range targets {
		if addr := project.Services[target[1]].Environment["ATOLL_METRICS_ADDR"]; addr != "0.0.0.0:"+target[2] {
			t.Errorf("%s serves metrics at %q, and is scraped at %s", target[1], addr, target[2])
		}
	}
	mounts := regexp.MustCompile(`- \.\./([\w./-]+):/`).FindAllStringSubmatch(cluster.ReadText("../../deploy/compose/docker-compose.yml"), -1)
	if len(mounts) < 3 {
		t.Errorf("%d mounts", len(mounts))
	}
	for _, m := range mounts {
		if _, err := os.Stat("../../deploy/" + m[1]); err != nil {
			t.Error(err)
		}
	}
}
