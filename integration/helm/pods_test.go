package helm

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/big"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/logging"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
)

var (
	runPods = flag.Bool("pods", false, "run the rendered pods as Docker containers; needs Linux and root")
	podLogs = flag.Bool("pods.logs", false, "print the containers' logs even if the test passes")
)

const (
	shop = `{name: shop, durability: replicated, group: 1, tokens: [{label: web, secretKeyRef: {name: credentials, key: shop}}]}`
	blog = `{name: blog, durability: replicated, group: 2, tokens: [{label: web, secretKeyRef: {name: credentials, key: blog}}]}`
)

func TestPods(t *testing.T) {
	if !*runPods {
		t.Skip("pass -pods to run the pods as Docker containers")
	}
	seed, err := strconv.ParseUint(os.Getenv("RAPID_SEED"), 10, 64)
	if err != nil {
		seed = rand.Uint64()
	}
	t.Logf("RAPID_SEED=%d", seed)
	logging.Disable()
	image := uniqueName()
	_, err = run("../../deploy/image", image+":test")
	check(t, err)
	t.Cleanup(func() { docker(t, "image", "rm", image+":test") })

	for _, tt := range []struct {
		name string
		test func(*testing.T, *cluster)
	}{{"single", testSingle}, {"tls", testTLS}, {"cluster", testCluster}} {
		t.Run(tt.name, func(t *testing.T) {
			tt.test(t, &cluster{
				kubelet: newKubelet(t), image: image + ":test", random: rand.New(rand.NewPCG(seed, 0)), user: userObjects(), pods: map[string]*container{},
				values: []string{fmt.Sprintf("{image: {repository: %s, tag: test}, tenants: [%s]}", image, shop)},
			})
		})
	}
}

// testSingle runs the one-pod mode with a generated Secret, and replaces the pod.
func testSingle(t *testing.T, c *cluster) {
	c.apply(t, "{mode: single, config: {log-level: null}, data: {resources: {limits: {memory: 512Mi}}}}", nil)
	l := startLedger(c, shopToken)
	l.audit(t)
	if out, err := c.atoll("atoll-server-0", "config"); !slices.ContainsFunc(strings.Split(out, "\n"), func(line string) bool {
		return strings.Contains(line, "ATOLL_MEMORY") && strings.Contains(line, "512MiB")
	}) {
		t.Errorf("memory is not the container's limit: %v\n%s", err, out)
	}
	if err := newClient(t, c, "").Get(t.Context(), "a").Err(); !redis.HasErrorPrefix(err, "NOAUTH") {
		t.Errorf("a client without a token got %v", err)
	}
	// A sidecar proxy and kubectl port-forward connect from the pod's loopback interface.
	if out, err := run("docker", "run", "--rm", "--network=container:"+c.pod("atoll-server-0").id, c.image, "cli", "GET", "a"); !strings.Contains(fmt.Sprint(out, err), "NOAUTH") {
		t.Errorf("a client on the loopback interface got %q, %v", out, err)
	}
	pod := c.pod("atoll-server-0")
	pod.stop(t)
	c.create(t, pod.Pod)
	l.audit(t)

	// The ledger must notice a lost write.
	key := l.acknowledged()[0]
	check(t, l.client.Del(t.Context(), key).Err())
	if lost := l.lost(t); !slices.Equal(lost, []string{key}) {
		t.Errorf("the ledger reports %q as lost, want %q", lost, key)
	}
}

// newCertificate returns a Secret with a self-signed certificate, and a pool that trusts it.
func newCertificate(t *testing.T, names ...string) (*corev1.Secret, *x509.CertPool) {
	public, private, err := ed25519.GenerateKey(nil)
	check(t, err)
	template := &x509.Certificate{SerialNumber: big.NewInt(1), DNSNames: names, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().AddDate(1, 0, 0)}
	der, err := x509.CreateCertificate(nil, template, template, public, private)
	check(t, err)
	key, err := x509.MarshalPKCS8PrivateKey(private)
	check(t, err)
	certificate := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(certificate)
	return newSecret("tls", map[string]string{
		"tls.crt": string(certificate), "ca.crt": string(certificate), "tls.key": string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})),
	}), pool
}

// testTLS installs a cluster with TLS on both Services, and encrypted backups to a shared volume.
func testTLS(t *testing.T, c *cluster) {
	secret, pool := newCertificate(t, "atoll", "atoll-api", "atoll-api."+namespace+".svc", "*.atoll-nodes."+namespace+".svc.cluster.local")
	backupKey := newSecret("backup", map[string]string{"backup-key": docker(t, "run", "--rm", "--network=none", c.image, "backup", "key")})
	c.user = append(c.user, secret, backupKey)
	// The shared volume belongs to root, and has the directory that docs/reference/deployment.md asks for.
	place := filepath.Join(c.claimDir("backups"), "atoll")
	check(t, errors.Join(os.MkdirAll(place, 0o755), os.Chown(place, 65532, 65532)))
	c.apply(t, `
clients: {tlsSecret: tls}
api: {tlsSecret: tls, port: 443, consoleURL: "https://ops.example/"}
backup: {existingClaim: backups, keySecret: backup, schedule: {to: /var/backups/atoll, every: 1h}}`, nil)

	client := redis.NewClient(&redis.Options{Password: shopToken, ReadTimeout: time.Minute, Dialer: func(ctx context.Context, network, _ string) (net.Conn, error) {
		conn, err := c.dial(ctx, network, "atoll:6379")
		if err != nil {
			return nil, err
		}
		return tls.Client(conn, &tls.Config{RootCAs: pool, ServerName: "atoll"}), nil
	}})
	defer client.Close()
	check(t, client.Set(t.Context(), "a", "b", 0).Err())
	if err := newClient(t, c, shopToken).Ping(t.Context()).Err(); err == nil {
		t.Error("a client without TLS was served")
	}

	// This is how an Ingress reaches the console.
	ingress := http.Client{Transport: &http.Transport{DialContext: c.dial, TLSClientConfig: &tls.Config{RootCAs: pool}, DisableKeepAlives: true}}
	request, err := http.NewRequest(http.MethodGet, "https://atoll-api:443/sign-in", nil)
	check(t, err)
	request.Host = "ops.example"
	response, err := ingress.Do(request)
	check(t, err)
	if response.Body.Close(); response.StatusCode != http.StatusOK {
		t.Errorf("the console answers %s", response.Status)
	}

	eventually(t, func() error {
		if manifests, _ := filepath.Glob(place + "/backups/*.age"); len(manifests) == 0 {
			return errors.New("there is no encrypted backup")
		}
		return nil
	})
	c.waitHealthy(t)
}

func metaPods() []string { return []string{"atoll-meta-0", "atoll-meta-1", "atoll-meta-2"} }

// waitHealthy waits until `atoll status` finds no problem.
func (c *cluster) waitHealthy(t *testing.T) {
	t.Helper()
	eventually(t, func() error {
		_, err := c.atoll("atoll-meta-0", "status", "--check")
		return err
	})
}

// scenario takes a cluster through its life, while ledgers write to it.
type scenario struct {
	*cluster
	id      string
	ledgers []*ledger
}

func testCluster(t *testing.T, c *cluster) {
	s := &scenario{cluster: c}
	for _, step := range []struct {
		name string
		run  func(*testing.T)
		// A crash may fail the writes that are under way.
		errorsAllowed bool
	}{
		{"install", s.install, false},
		{"delete each pod", s.deleteEach, false},
		{"wipe each volume", s.wipeEach, true},
		{"delete a pod while another is down", s.deleteWhileDown, false},
		{"delete two pods together", s.deleteTogether, false},
		{"upgrade", s.upgrade, false},
		{"add a group", s.addGroup, false},
		{"upgrade two groups", s.upgrade, false},
	} {
		passed := t.Run(step.name, func(t *testing.T) {
			step.run(t)
			s.checkMembers(t)
			s.waitHealthy(t)
			for _, l := range s.ledgers {
				if errs := l.audit(t); len(errs) > 0 && !step.errorsAllowed {
					t.Errorf("the client saw errors:\n%v", errors.Join(errs[:min(len(errs), 20)]...))
				}
			}
		})
		if !passed {
			return
		}
	}
}

type clusterStatus struct {
	ID     string `json:"cluster_id"`
	Voters []struct{ ID string }
}

// checkMembers checks that every metadata node has the first cluster id, and three voters.
func (s *scenario) checkMembers(t *testing.T) {
	for _, pod := range metaPods() {
		got := query[struct{ Cluster clusterStatus }](t, s.cluster, []string{pod}, "status").Cluster
		s.id = cmp.Or(s.id, got.ID)
		if got.ID == "" || got.ID != s.id || len(got.Voters) != 3 {
			t.Fatalf("%s is in cluster %q with the voters %v, want %q with three", pod, got.ID, got.Voters, s.id)
		}
	}
}

func (s *scenario) shuffledPods() []string {
	names := slices.Sorted(maps.Keys(s.pods))
	s.random.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
	return names
}

// recreate starts a stopped pod again, and waits until it is ready.
func (s *scenario) recreate(t *testing.T, name string) {
	start := time.Now()
	s.create(t, s.pod(name).Pod)
	s.waitReady(t, name)
	t.Logf("%s was ready again after %.1fs", name, time.Since(start).Seconds())
}

func (s *scenario) install(t *testing.T) {
	s.apply(t, "{existingSecret: credentials, metrics: {enabled: true}}", nil)
	s.ledgers = append(s.ledgers, startLedger(s.cluster, shopToken))
	for _, pod := range s.pods {
		check(t, pod.get(&corev1.HTTPGetAction{Path: "/metrics", Port: intstr.FromString("metrics")}, patience))
	}
}

func (s *scenario) deleteEach(t *testing.T) {
	for _, name := range s.shuffledPods() {
		s.pod(name).stop(t)
		s.recreate(t, name)
		s.checkMembers(t)
	}
}

// wipeEach kills each pod, and brings it back with an empty volume. Only its readiness delays the next loss.
func (s *scenario) wipeEach(t *testing.T) {
	for _, name := range s.shuffledPods() {
		s.pod(name).kill(t)
		check(t, os.RemoveAll(s.claimDir("data-"+name)))
		s.recreate(t, name)
		s.checkMembers(t)
	}
}

// deleteWhileDown checks that the preStop hook keeps a second node of a group running until the first is back.
func (s *scenario) deleteWhileDown(t *testing.T) {
	first, second := s.pod("atoll-group1-0"), s.pod("atoll-group1-1")
	first.stop(t)
	concurrently(t, map[string]func(*testing.T){
		"second": second.stop,
		"first": func(t *testing.T) {
			select {
			case <-second.exited.Done():
				t.Error("the second pod has stopped while the first was down")
			case <-time.After(15 * time.Second): // Without the hook, it would stop after its shutdown delay.
			}
			s.recreate(t, first.Name)
		},
	})
	s.recreate(t, second.Name)
}

// deleteTogether deletes two pods of each StatefulSet at once. One of the two must run until the other is back.
func (s *scenario) deleteTogether(t *testing.T) {
	subtests := map[string]func(*testing.T){}
	for _, set := range []string{"atoll-meta", "atoll-group1"} {
		var down atomic.Int32
		for _, name := range []string{set + "-0", set + "-1"} {
			subtests[name] = func(t *testing.T) {
				s.pod(name).stop(t)
				if down.Add(1) > 1 {
					t.Errorf("two pods of %s are down", set)
				}
				time.Sleep(5 * time.Second) // Without a reservation, the other pod would exit meanwhile.
				down.Add(-1)
				s.recreate(t, name)
			}
		}
	}
	concurrently(t, subtests)
}

func (s *scenario) primary(t *testing.T, group string) string {
	return query[[]struct{ Primary string }](t, s.cluster, metaPods(), "group", "status", group)[0].Primary
}

// upgrade changes the configuration of all pods, and checks that each primary is handed over before it exits.
func (s *scenario) upgrade(t *testing.T) {
	before := maps.Clone(s.pods)
	var switchovers atomic.Int32
	s.apply(t, fmt.Sprintf("config: {saves-kept: %d}", len(s.values)), func(t *testing.T, pod *container) {
		group := pod.Labels["atoll-group"]
		wasPrimary := group != "" && s.primary(t, group) == pod.Name
		if pod.stop(t); !wasPrimary {
			return
		}
		// The group's last failover would tell too, but a new metadata leader doesn't know it.
		if _, last, _ := strings.Cut(pod.log(), "msg=stopping"); !strings.Contains(last, "follows the primary") || s.primary(t, group) == pod.Name {
			t.Errorf("%s exited as the primary", pod.Name)
		}
		switchovers.Add(1)
	})
	if int(switchovers.Load()) < len(s.ledgers) {
		t.Errorf("%d switchovers in %d groups", switchovers.Load(), len(s.ledgers))
	}
	for name, pod := range before {
		if s.pod(name) == pod {
			t.Errorf("%s was not replaced", name)
		}
	}
}

func (s *scenario) addGroup(t *testing.T) {
	s.apply(t, fmt.Sprintf("{groups: [{id: 1}, {id: 2}], tenants: [%s, %s]}", shop, blog), func(t *testing.T, pod *container) {
		t.Fatalf("adding a group restarts %s", pod.Name)
	})
	s.ledgers = append(s.ledgers, startLedger(s.cluster, blogToken))
	if primary := s.primary(t, "2"); !strings.HasPrefix(primary, "atoll-group2-") {
		t.Errorf("the primary of group 2 is %q", primary)
	}
}
