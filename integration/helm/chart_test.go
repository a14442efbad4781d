package helm

import (
	"encoding/json"
	"fmt"
	"maps"
	"path"
	"reflect"
	"slices"
	"strings"
	"testing"

	monitoringv1 "github.com/prometheus-operator/prometheus-operator/pkg/apis/monitoring/v1"
	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	"k8s.io/apimachinery/pkg/api/validation"
	"k8s.io/apimachinery/pkg/util/intstr"
	utilvalidation "k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"
	"k8s.io/apimachinery/pkg/util/yaml"
)

// TestChart lints and renders several sets of values, and follows the references between the objects.
func TestChart(t *testing.T) {
	t.Parallel()
	full := readFile(t, "testdata/full.yaml")
	for _, tt := range []struct {
		name, release, domain string
		values                []string
		pods                  int
	}{
		{"defaults", "atoll", "cluster.local", nil, 6},
		{"single", "trial", "cluster.local", []string{"mode: single"}, 1},
		{"full", "db", "cluster.example", []string{full}, 11},
		{"full single", "123", "cluster.example", []string{full, "mode: single"}, 1},
		{"longest release name", "1." + strings.Repeat("a", 51), "cluster.example", []string{full}, 11},
		{"longest name that is kept", "atoll" + strings.Repeat("a", 35), "cluster.example", []string{full}, 11},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			_, err := helm(t, []string{"lint", "--strict", chart}, tt.values...)
			check(t, err)
			rendered := render(t, tt.release, tt.values...)
			checkMetadata(t, rendered)
			o := append(rendered, userObjects()...)
			pods := o.nodePods()
			if len(pods) != tt.pods {
				t.Errorf("%d pods, want %d", len(pods), tt.pods)
			}
			checkAddresses(t, o, tt.domain)
			for _, job := range all[*batchv1.Job](o) {
				pods = append(pods, podOfJob(job))
				if unknown := unknownFields(t, job.Spec); len(unknown) > 0 {
					t.Errorf("%s has fields that the runner doesn't implement: %q", job.Name, unknown)
				}
			}
			for _, pod := range pods {
				checkPod(t, o, pod)
			}
			for _, set := range all[*appsv1.StatefulSet](o) {
				checkStatefulSet(t, o, set, pods)
			}
			checkServices(t, o, pods)
		})
	}
}

func checkMetadata(t *testing.T, rendered objects) {
	seen := map[string]bool{}
	for _, o := range rendered {
		id := o.GetObjectKind().GroupVersionKind().Kind + "/" + o.GetName()
		// Services have the strictest rule for names.
		if errs := validation.ValidateObjectMetaAccessor(o, true, validation.NameIsDNS1035Label, field.NewPath(id)); len(errs) > 0 {
			t.Error(errs)
		}
		if seen[id] {
			t.Errorf("%s exists twice", id)
		}
		seen[id] = true
	}
}

// checkAddresses checks that every host name in a pod's environment is the DNS name of the right pod or Service.
func checkAddresses(t *testing.T, o objects, domain string) {
	var meta []string
	for _, pod := range o.nodePods() {
		if pod.Spec.Containers[0].Args[0] == "meta" {
			meta = append(meta, o.dnsName(t, pod, domain)+":7379")
		}
	}
	service := o.apiService(t)
	host := service.Name + "." + namespace + ".svc"
	for _, pod := range o.nodePods() {
		_, env := o.command(t, pod)
		if got, want := env["ATOLL_ADVERTISE_HOST"], o.dnsName(t, pod, domain); got != want {
			t.Errorf("%s advertises %q, and its name is %q", pod.Name, got, want)
		}
		if got, want := env["ATOLL_JOIN"], strings.Join(meta, ","); got != want {
			t.Errorf("%s joins %q, want %q", pod.Name, got, want)
		}
		if hosts := strings.Split(env["ATOLL_HTTP_HOSTS"], ","); selects(service.Spec.Selector, pod) && !slices.Contains(hosts, host) {
			t.Errorf("%s accepts the hosts %q, and not %s", pod.Name, hosts, host)
		}
	}
	for _, job := range all[*batchv1.Job](o) {
		_, env := o.command(t, podOfJob(job))
		if got, want := env["ATOLL_ADMIN_ADDR"], fmt.Sprint("://", host, ":", service.Spec.Ports[0].Port); !strings.HasSuffix(got, want) {
			t.Errorf("%s calls %q, want %q", job.Name, got, want)
		}
	}
}

// checkPod checks that the files, Secrets and ports that a pod names exist, and that it meets the Pod Security level
// "restricted".
func checkPod(t *testing.T, o objects, pod *corev1.Pod) {
	container := pod.Spec.Containers[0]
	var files []string
	for _, mount := range container.VolumeMounts {
		files = append(files, mount.MountPath)
		for name := range o.files(t, pod, volumeOf(t, pod, mount)) {
			files = append(files, path.Join(mount.MountPath, name))
		}
	}
	args, env := o.command(t, pod)
	for _, value := range slices.AppendSeq(args, maps.Values(env)) {
		if i := strings.Index(value, "/etc/"); i >= 0 && !slices.Contains(files, value[i:]) {
			t.Errorf("%s names %s, and has only %q", pod.Name, value, files)
		}
	}
	if port := portOf(pod, intstr.FromString("redis")); port != 0 && env["ATOLL_BALANCER_ADDR"]+env["ATOLL_BALANCER_TLS_ADDR"] != fmt.Sprint(":", port) {
		t.Errorf("%s: the Service's port %d is not the listener for balancers", pod.Name, port)
	}
	if pod.Spec.Subdomain != "" {
		for _, get := range []*corev1.HTTPGetAction{container.LivenessProbe.HTTPGet, container.ReadinessProbe.HTTPGet} {
			if port := portOf(pod, get.Port); port != 9380 {
				t.Errorf("%s: %s goes to port %d", pod.Name, get.Path, port)
			}
		}
	}
	outer, inner := pod.Spec.SecurityContext, container.SecurityContext
	if !*outer.RunAsNonRoot || outer.SeccompProfile == nil || *inner.AllowPrivilegeEscalation || !*inner.ReadOnlyRootFilesystem ||
		!slices.Contains(inner.Capabilities.Drop, "ALL") || *pod.Spec.AutomountServiceAccountToken || *pod.Spec.EnableServiceLinks {
		t.Errorf("%s is not restricted: %v", pod.Name, pod.Spec)
	}
}

func checkStatefulSet(t *testing.T, o objects, set *appsv1.StatefulSet, pods []*corev1.Pod) {
	if unknown := unknownFields(t, set.Spec); len(unknown) > 0 {
		t.Errorf("%s has fields that the runner doesn't implement: %q", set.Name, unknown)
	}
	// The controller labels each pod with the StatefulSet's name and a hash.
	if errs := utilvalidation.IsValidLabelValue(set.Name + "-0123456789"); len(errs) > 0 {
		t.Errorf("%s: %q", set.Name, errs)
	}
	selectors := []map[string]string{set.Spec.Selector.MatchLabels}
	for _, spread := range set.Spec.Template.Spec.TopologySpreadConstraints {
		selectors = append(selectors, spread.LabelSelector.MatchLabels)
	}
	if *set.Spec.Replicas > 1 {
		selectors = append(selectors, named[*policyv1.PodDisruptionBudget](t, o, set.Name).Spec.Selector.MatchLabels)
	}
	for _, selector := range selectors {
		for _, pod := range pods {
			if own := strings.HasPrefix(pod.Name, set.Name+"-"); selects(selector, pod) != own {
				t.Errorf("a selector of %s matches %s: %t, want %t", set.Name, pod.Name, !own, own)
			}
		}
	}
	if waits, want := set.Spec.Template.Spec.Containers[0].Lifecycle != nil, *set.Spec.Replicas >= 3; waits != want {
		t.Errorf("%s with %d pods waits until it is safe to stop: %t", set.Name, *set.Spec.Replicas, waits)
	}
}

// checkServices checks that each Service selects exactly the pods that have its ports.
func checkServices(t *testing.T, o objects, pods []*corev1.Pod) {
	services := all[*corev1.Service](o)
	for _, service := range services {
		for _, port := range service.Spec.Ports {
			if !slices.ContainsFunc(pods, func(pod *corev1.Pod) bool { return selects(service.Spec.Selector, pod) }) {
				t.Errorf("%s selects no pod", service.Name)
			}
			for _, pod := range pods {
				if has := portOf(pod, port.TargetPort) != 0; selects(service.Spec.Selector, pod) != has {
					t.Errorf("%s selects %s: %t, which has port %s: %t", service.Name, pod.Name, !has, port.Name, has)
				}
			}
		}
	}
	for _, monitor := range all[*monitoringv1.ServiceMonitor](o) {
		scraped := slices.DeleteFunc(slices.Clone(services), func(s *corev1.Service) bool { return !selects(monitor.Spec.Selector.MatchLabels, s) })
		if len(scraped) != 1 || scraped[0].Labels[monitor.Spec.JobLabel] != "atoll" ||
			!slices.ContainsFunc(scraped[0].Spec.Ports, func(p corev1.ServicePort) bool { return p.Name == monitor.Spec.Endpoints[0].Port }) {
			t.Errorf("the ServiceMonitor must select one Service with its port and the job atoll, and selects %v", scraped)
		}
	}
}

// TestValuesArrive checks the values that the templates merge or convert.
func TestValuesArrive(t *testing.T) {
	t.Parallel()
	o := append(render(t, "atoll", readFile(t, "testdata/full.yaml")), userObjects()...)
	equal := func(got, want string) {
		t.Helper()
		if got != want {
			t.Errorf("got %s\nwant %s", got, want)
		}
	}
	for name, want := range map[string][3]string{"atoll-group1": {"2147483648", "20Gi", "true"}, "atoll-group2": {"8589934592", "1Ti", "false"}} {
		set := named[*appsv1.StatefulSet](t, o, name)
		_, env := o.command(t, podOf(set, 0))
		equal(env["ATOLL_MEMORY"], want[0])
		equal(set.Spec.Template.Spec.PriorityClassName, "high")
		equal(set.Spec.VolumeClaimTemplates[0].Spec.Resources.Requests.Storage().String(), want[1])
		equal(named[*appsv1.StatefulSet](t, o, name).Spec.Template.Annotations["atoll/config"],
			"log-level: info\nmax-clients: 1000000\nsentinel-names:\n- a\n- b\nsentinel-token: "+want[2]+"\ntimeout-scale: 2")
	}

	tenants, err := json.Marshal(json.RawMessage(named[*corev1.ConfigMap](t, o, "atoll-tenants").Data["tenants.json"]))
	check(t, err)
	equal(string(tenants), `{"namespaces":[{"labels":{"a":"no","b":"{{ .Release.Name }}","c":"$(ATOLL_CA)","d":"x: y\n# z"},`+
		`"limits":{"bytes":"10GiB:8GiB","keys":10000000},"name":"1e3","tokens":[{"label":"web","secret-env":"TOKEN_0"},`+
		`{"label":"reports","role":"read-only","secret-env":"TOKEN_1"}]},{"group":2,"name":"empty"}]}`)
	_, env := o.command(t, podOfJob(named[*batchv1.Job](t, o, "atoll-tenants")))
	equal(env["TOKEN_0"]+" "+env["TOKEN_1"], shopToken+" "+blogToken)
	args, _ := o.command(t, podOfJob(named[*batchv1.Job](t, o, "atoll-backups")))
	equal(strings.Join(args, " "), "backup schedule --every=1h --keep=24 --to=s3://s3.example/bucket/$(ATOLL_CA)?region=a")

	var alerts monitoringv1.PrometheusRuleSpec
	check(t, yaml.UnmarshalStrict([]byte(readFile(t, "../../deploy/prometheus/alerts.yml")), &alerts))
	if !reflect.DeepEqual(named[*monitoringv1.PrometheusRule](t, o, "atoll").Spec, alerts) {
		t.Error("the PrometheusRule differs from deploy/prometheus/alerts.yml")
	}
}

func TestSignIn(t *testing.T) {
	t.Parallel()
	o := append(render(t, "atoll", readFile(t, "testdata/full.yaml")), userObjects()...)
	for name, want := range map[string]string{"atoll-meta": "https://id.example/realms/a $(ATOLL_CA) ci,jobs 1h true", "atoll-group1": "    false"} {
		_, env := o.command(t, podOf(named[*appsv1.StatefulSet](t, o, name), 0))
		got := fmt.Sprintln(env["ATOLL_OIDC_ISSUER"], env["ATOLL_OIDC_CLIENT_ID"], env["ATOLL_OIDC_AUDIENCES"], env["ATOLL_OIDC_SESSION_LIFE"], env["ATOLL_OIDC_CLIENT_SECRET"] != "")
		if got != want+"\n" {
			t.Errorf("%s has %q, want %q", name, got, want)
		}
	}
	_, env := o.command(t, podOf(named[*appsv1.StatefulSet](t, o, "atoll-meta"), 0))
	if got := env["ATOLL_OIDC_ISSUERS"]; got != `[{"audiences":["$(ATOLL_CA)"],"issuer":"https://ci.example","name":"ci"}]` {
		t.Errorf("the issuers are %s", got)
	}
	rules, err := json.Marshal(json.RawMessage(named[*corev1.ConfigMap](t, o, "atoll-access").Data["rules.json"]))
	check(t, err)
	if want := `[{"claims":{"groups":"no"},"name":"admins","role":"admin"},{"claims":{"groups":"shop"},"name":"shop","namespace_labels":{"team":"shop"},"role":"owner"}]`; string(rules) != want {
		t.Errorf("got %s\nwant %s", rules, want)
	}
	// An empty list removes the last rule. helm upgrade --reuse-values leaves out the values that are new.
	for values, want := range map[string]int{"signIn: {rules: []}": 1, "signIn: {issuer: 'https://id.example', clientID: a}": 0, "signIn: null": 0} {
		if got := len(all[*batchv1.Job](render(t, "atoll", values))); got != want {
			t.Errorf("%s gives %d jobs, want %d", values, got, want)
		}
	}
}

// TestManualValues renders the values that the manual shows, all together.
func TestManualValues(t *testing.T) {
	t.Parallel()
	_, section, _ := strings.Cut(readFile(t, "../../docs/install.md"), "\n## Kubernetes\n")
	section, _, _ = strings.Cut(section, "\n## ")
	var values []string
	for _, block := range strings.Split(section, "```yaml\n")[1:] {
		block, _, _ = strings.Cut(block, "```")
		values = append(values, block)
	}
	set := named[*appsv1.StatefulSet](t, render(t, "atoll", values...), "atoll-group2")
	if got := set.Spec.Template.Spec.Containers[0].Resources.Limits.Memory().String(); got != "12Gi" {
		t.Errorf("the second group has %s of memory, want the 12Gi of the first", got)
	}
}

// Only the pods that make backups get the role.
func TestBackupRole(t *testing.T) {
	t.Parallel()
	const role = "backup: {credentials: web-identity, serviceAccount: '123'}"
	for _, tt := range []struct {
		values []string
		want   string
	}{
		{nil, "/"},
		{[]string{"backup: {credentials: null, serviceAccount: null}"}, "/"}, // as after helm upgrade --reuse-values
		{[]string{"backup: {credentials: instance}"}, "instance/"},
		{[]string{role}, "web-identity/123"},
		{[]string{role, "mode: single"}, "web-identity/123"},
	} {
		o := append(render(t, "atoll", append(tt.values, "backup: {schedule: {to: 's3://s3.example/b'}}")...), userObjects()...)
		for _, pod := range append(o.nodePods(), podOfJob(named[*batchv1.Job](t, o, "atoll-backups"))) {
			checkPod(t, o, pod)
			args, env := o.command(t, pod)
			want := "/"
			if args[0] == "data" || args[0] == "server" {
				want = tt.want
			}
			if got := env["ATOLL_BACKUP_CREDENTIALS"] + "/" + pod.Spec.ServiceAccountName; got != want {
				t.Errorf("%q: %s has the credentials and account %q, want %q", tt.values, pod.Name, got, want)
			}
		}
	}
}

func TestClientURL(t *testing.T) {
	t.Parallel()
	for values, want := range map[string]string{
		"mode: single":         "redis://atoll.databases.svc:6379",
		"clients: {url: null}": "redis://atoll.databases.svc:6379", // as after helm upgrade --reuse-values
		"clients: {port: 6380, tlsSecret: certificate}":  "rediss://atoll.databases.svc:6380",
		"clients: {url: 'rediss://redis.example.com:1'}": "rediss://redis.example.com:1",
	} {
		o := append(render(t, "atoll", values), userObjects()...)
		for _, pod := range o.nodePods() {
			if _, env := o.command(t, pod); selects(o.apiService(t).Spec.Selector, pod) && env["ATOLL_CLIENT_URL"] != want {
				t.Errorf("%s: %s has the client-url %q, want %q", values, pod.Name, env["ATOLL_CLIENT_URL"], want)
			}
		}
	}
}

func TestPreStopHook(t *testing.T) {
	t.Parallel()
	hook := func(values string) *corev1.LifecycleHandler {
		return named[*appsv1.StatefulSet](t, render(t, "atoll", values), "atoll-meta").Spec.Template.Spec.Containers[0].Lifecycle.PreStop
	}
	// helm upgrade --reuse-values leaves out the values that are new.
	if got := hook("shutdown: {reserve: null}"); got.Exec == nil || strings.Join(got.Exec.Command, " ") != "/atoll node reserve-stop --within=60s" {
		t.Errorf("the hook is %v", got)
	}
	if got := hook("shutdown: {reserve: false}"); got.HTTPGet == nil || got.HTTPGet.Path != "/safe-to-stop?wait=60s" || got.HTTPGet.Port.IntVal != 9380 {
		t.Errorf("the hook for older images is %v", got)
	}
}

func TestMistakesAreRejected(t *testing.T) {
	t.Parallel()
	for values, want := range map[string]string{
		`replicas: 3`:                                  "'replicas' not allowed",
		`mode: standalone`:                             "/mode",
		`meta: {replicas: 2}`:                          "/meta/replicas",
		`data: {replicas: 0}`:                          "/data/replicas",
		`data: {resources: {limit: {}}}`:               "'limit' not allowed",
		`data: {storage: {size: 20GB}}`:                "/data/storage/size",
		`data: {resources: {limits: {memory: 512m}}}`:  "/data/resources/limits/memory",
		`data: {resources: {limits: {memory: null}}}`:  "/data/resources/limits",
		`groups: [{id: 1, replica: 3}]`:                "'replica' not allowed",
		`groups: [{id: 1}, {id: 1, replicas: 5}]`:      "id 1 is used twice",
		`groups: [{id: 2}]`:                            "id 1 is missing",
		`config: {cluster-secret: a}`:                  "/config/cluster-secret",
		`config: {node_id: a}`:                         "'node_id' not allowed",
		`api: {consoleURL: ops.example}`:               "/api/consoleURL",
		`clients: {url: "redis://:a@b"}`:               "/clients/url",
		`backup: {schedule: {every: 1h}}`:              "missing property 'to'",
		`backup: {schedule: {to: /data/backups}}`:      "/backup/schedule/to",
		`backup: {schedule: {to: /var/backups}}`:       "backup.existingClaim must be set",
		`backup: {credentials: role}`:                  "/backup/credentials",
		`backup: {credentials: instance, s3Secret: a}`: "backup.s3Secret must not be set",
		`tenants: [{name: 123}]`:                       "/tenants/0/name",
		`tenants: [{name: a}, {name: a}]`:              "name a is used twice",
		`tenants: [{name: a, limits: {bytes: 512MB}}]`: "/tenants/0/limits/bytes",
		`tenants: [{name: a, tokens: [{label: web}]}]`: "missing property 'secretKeyRef'",

		`signIn: {issuer: "http://id.example", clientID: a}`:        "/signIn/issuer",
		`signIn: {issuer: "https://id.example"}`:                    "/signIn/clientID",
		`signIn: {rules: [{name: a, claims: {}, role: admin}]}`:     "/signIn/rules/0/claims",
		`signIn: {rules: [{name: a, claims: {a: b}, role: owner}]}`: "missing property 'namespace_labels'",
	} {
		t.Run("", func(t *testing.T) {
			t.Parallel()
			if _, err := helm(t, []string{"template", "atoll", chart}, values); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: got %v, want an error with %q", values, err, want)
			}
		})
	}
}

func TestDecodingIsStrict(t *testing.T) {
	t.Parallel()
	for spec, want := range map[string]string{
		"{replica: 1}":               `unknown field "spec.replica"`,
		"{Replicas: 1}":              `unknown field "spec.Replicas"`,
		"{replicas: 1, replicas: 2}": "already set",
		"{replicas: one}":            "cannot unmarshal",
	} {
		if _, err := decode("apiVersion: apps/v1\nkind: StatefulSet\nspec: " + spec); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want an error with %q", spec, err, want)
		}
	}
}
