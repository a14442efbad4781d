package helm

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/intstr"
)

// implementedFields matches the fields of a StatefulSet's or a Job's spec that the runner implements, as PATH=VALUE.
// Where it implements only some values of a field, these are listed.
var implementedFields = anyOf(
	`(serviceName|replicas|backoffLimit)=.*`, `podManagementPolicy="Parallel"`,
	`podFailurePolicy.rules.(action="Ignore"|onExitCodes.operator="In"|onExitCodes.values=\d+)`,
	`(selector.matchLabels|template.metadata.labels|template.metadata.annotations)\..*`,
	`volumeClaimTemplates.(apiVersion|kind|metadata.name)=.*`,
	`POD.(automountServiceAccountToken|enableServiceLinks)=false`, `POD.restartPolicy="Never"`, `POD.terminationGracePeriodSeconds=.*`,
	`POD.securityContext.(runAsUser|runAsGroup|fsGroup)=[1-9]\d*`,
	`POD.securityContext.(runAsNonRoot=true|fsGroupChangePolicy="OnRootMismatch"|seccompProfile.type="RuntimeDefault")`,
	`POD.volumes.(name|emptyDir|configMap.name|persistentVolumeClaim.claimName|secret.(secretName|defaultMode|items.key|items.path))=.*`,
	`POD.volumes.downwardAPI.items.(path=.*|fieldRef.fieldPath="metadata.annotations\[.*)`,
	`POD.containers.(name|image|args|ports.name|ports.containerPort|resources.limits.memory|volumeMounts.(name|mountPath|readOnly))=.*`,
	`POD.containers.securityContext.(allowPrivilegeEscalation=false|readOnlyRootFilesystem=true|capabilities.drop="ALL")`,
	`POD.containers.env.(name|value|valueFrom.secretKeyRef.(name|key))=.*`,
	`POD.containers.env.valueFrom.configMapKeyRef.((name|key)=.*|optional=true)`,
	`POD.containers.env.valueFrom.(fieldRef.fieldPath="metadata.(name|labels\[.*)"|resourceFieldRef.(resource="limits.memory"|divisor="1"))`,
	`POD.containers.(livenessProbe|readinessProbe).(httpGet.path|httpGet.port|periodSeconds|timeoutSeconds|failureThreshold)=.*`,
	`POD.containers.lifecycle.preStop.exec.command=.*`,
)

// ignoredFields matches the fields that the runner ignores on purpose. They concern scheduling, provisioning volumes,
// pulling images and reporting status, none of which happens here.
var ignoredFields = anyOf(
	`POD.(topologySpreadConstraints|nodeSelector|tolerations|affinity|priorityClassName|imagePullSecrets)\b.*`,
	`POD.containers.(resources.requests|imagePullPolicy|terminationMessagePolicy)\b.*`,
	`volumeClaimTemplates.spec.(accessModes|storageClassName|resources)\b.*`,
	`activeDeadlineSeconds=.*`, // The test gives up sooner.
	// Go encodes these even if they are not set.
	`(updateStrategy|volumeClaimTemplates.status)={}`,
)

func anyOf(patterns ...string) *regexp.Regexp {
	return regexp.MustCompile(`^(` + strings.ReplaceAll(strings.Join(patterns, "|"), "POD", "template.spec") + `)$`)
}

// unknownFields returns the fields of a spec that the runner would otherwise ignore silently.
func unknownFields[T appsv1.StatefulSetSpec | batchv1.JobSpec](t *testing.T, spec T) []string {
	t.Helper()
	encoded, err := json.Marshal(spec)
	check(t, err)
	return slices.DeleteFunc(leaves("", encoded), func(field string) bool {
		return implementedFields.MatchString(field) || ignoredFields.MatchString(field)
	})
}

// leaves flattens a JSON value to PATH=VALUE, without the indexes of arrays.
func leaves(path string, value json.RawMessage) (found []string) {
	var fields map[string]json.RawMessage
	var items []json.RawMessage
	switch {
	case json.Unmarshal(value, &fields) == nil && len(fields) > 0:
		for name, field := range fields {
			found = append(found, leaves(strings.TrimPrefix(path+"."+name, "."), field)...)
		}
	case json.Unmarshal(value, &items) == nil:
		for _, item := range items {
			found = append(found, leaves(path, item)...)
		}
	default:
		found = []string{path + "=" + string(value)}
	}
	return found
}

// podOf returns the pod that a StatefulSet creates for an ordinal.
func podOf(set *appsv1.StatefulSet, ordinal int) *corev1.Pod {
	template := set.Spec.Template.DeepCopy()
	pod := &corev1.Pod{ObjectMeta: template.ObjectMeta, Spec: template.Spec}
	pod.Name = fmt.Sprint(set.Name, "-", ordinal)
	pod.Spec.Subdomain = set.Spec.ServiceName
	for _, claim := range set.Spec.VolumeClaimTemplates {
		source := corev1.VolumeSource{PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: claim.Name + "-" + pod.Name}}
		pod.Spec.Volumes = append(pod.Spec.Volumes, corev1.Volume{Name: claim.Name, VolumeSource: source})
	}
	return pod
}

func podOfJob(job *batchv1.Job) *corev1.Pod {
	pod := &corev1.Pod{ObjectMeta: job.Spec.Template.ObjectMeta, Spec: job.Spec.Template.Spec}
	pod.Name = job.Name
	return pod
}

// nodePods returns the pods of all StatefulSets.
func (o objects) nodePods() (pods []*corev1.Pod) {
	for _, set := range all[*appsv1.StatefulSet](o) {
		for ordinal := range int(*set.Spec.Replicas) {
			pods = append(pods, podOf(set, ordinal))
		}
	}
	return pods
}

func (o objects) apiService(t *testing.T) *corev1.Service {
	t.Helper()
	services := all[*corev1.Service](o)
	i := slices.IndexFunc(services, func(s *corev1.Service) bool { return s.Spec.Ports[0].Name == "api" })
	if i < 0 {
		t.Fatal("no Service has the port api")
	}
	return services[i]
}

func selects(selector map[string]string, o object) bool {
	return labels.SelectorFromSet(selector).Matches(labels.Set(o.GetLabels()))
}

// portOf resolves a port's name or number. It returns 0 if the pod doesn't declare the port.
func portOf(pod *corev1.Pod, port intstr.IntOrString) int32 {
	for _, p := range pod.Spec.Containers[0].Ports {
		if p.Name == port.StrVal || p.ContainerPort == port.IntVal {
			return p.ContainerPort
		}
	}
	return 0
}

// dnsName returns the name that a pod has even before it is ready, or "" if it has none.
func (o objects) dnsName(t *testing.T, pod *corev1.Pod, clusterDomain string) string {
	t.Helper()
	if pod.Spec.Subdomain == "" {
		return ""
	}
	service := named[*corev1.Service](t, o, pod.Spec.Subdomain).Spec
	if service.ClusterIP != corev1.ClusterIPNone || !service.PublishNotReadyAddresses || !selects(service.Selector, pod) {
		return ""
	}
	return strings.Join([]string{pod.Name, pod.Spec.Subdomain, namespace, "svc", clusterDomain}, ".")
}

var reference = regexp.MustCompile(`\$\$|\$\([^)]*\)`)

// expand replaces $(NAME) and $$ as Kubernetes does. Kubernetes leaves an undefined reference alone, which would be a
// mistake in the chart.
func expand(t *testing.T, text string, env map[string]string) string {
	t.Helper()
	return reference.ReplaceAllStringFunc(text, func(match string) string {
		if match == "$$" {
			return "$"
		}
		value, ok := env[match[2:len(match)-1]]
		if !ok {
			t.Errorf("%s is not defined before %q", match, text)
		}
		return value
	})
}

// command returns the arguments and the environment of a pod's container.
func (o objects) command(t *testing.T, pod *corev1.Pod) (args []string, env map[string]string) {
	t.Helper()
	if len(pod.Spec.Containers) != 1 {
		t.Fatalf("%s has %d containers, and the runner implements one", pod.Name, len(pod.Spec.Containers))
	}
	container := pod.Spec.Containers[0]
	env = map[string]string{}
	for _, v := range container.Env {
		if _, twice := env[v.Name]; twice {
			t.Errorf("%s sets %s twice", pod.Name, v.Name)
		}
		switch from := v.ValueFrom; {
		case from == nil:
			env[v.Name] = expand(t, v.Value, env)
		case from.FieldRef != nil && from.FieldRef.FieldPath == "metadata.name":
			env[v.Name] = pod.Name
		case from.FieldRef != nil:
			env[v.Name] = pod.Labels[strings.TrimSuffix(strings.TrimPrefix(from.FieldRef.FieldPath, "metadata.labels['"), "']")]
		case from.ResourceFieldRef != nil:
			env[v.Name] = fmt.Sprint(container.Resources.Limits.Memory().Value())
		case from.ConfigMapKeyRef != nil:
			if value, ok := o.optionalValue(t, from.ConfigMapKeyRef); ok {
				env[v.Name] = value
			}
		default:
			env[v.Name] = o.secretValue(t, from.SecretKeyRef.Name, from.SecretKeyRef.Key)
		}
	}
	for _, arg := range container.Args {
		args = append(args, expand(t, arg, env))
	}
	return args, env
}

// optionalValue returns a key of a ConfigMap that need not exist.
func (o objects) optionalValue(t *testing.T, key *corev1.ConfigMapKeySelector) (value string, ok bool) {
	t.Helper()
	if key.Optional == nil || !*key.Optional {
		t.Fatalf("the ConfigMap %s is not optional", key.Name)
	}
	for _, configMap := range all[*corev1.ConfigMap](o) {
		if configMap.Name == key.Name {
			value, ok = configMap.Data[key.Key]
		}
	}
	return value, ok
}

func (o objects) secretValue(t *testing.T, name, key string) string {
	t.Helper()
	value, ok := named[*corev1.Secret](t, o, name).Data[key]
	if !ok {
		t.Fatalf("the Secret %s has no key %s", name, key)
	}
	return string(value)
}

func volumeOf(t *testing.T, pod *corev1.Pod, mount corev1.VolumeMount) corev1.Volume {
	t.Helper()
	i := slices.IndexFunc(pod.Spec.Volumes, func(v corev1.Volume) bool { return v.Name == mount.Name })
	if i < 0 {
		t.Fatalf("%s has no volume %s", pod.Name, mount.Name)
	}
	return pod.Spec.Volumes[i]
}

// files returns the files that a ConfigMap, a Secret or the pod's annotations put into a volume.
func (o objects) files(t *testing.T, pod *corev1.Pod, volume corev1.Volume) map[string]string {
	t.Helper()
	if volume.ConfigMap != nil {
		return named[*corev1.ConfigMap](t, o, volume.ConfigMap.Name).Data
	}
	files := map[string]string{}
	if volume.DownwardAPI != nil {
		for _, item := range volume.DownwardAPI.Items {
			key := strings.TrimSuffix(strings.TrimPrefix(item.FieldRef.FieldPath, "metadata.annotations['"), "']")
			if files[item.Path] = pod.Annotations[key]; files[item.Path] == "" {
				t.Errorf("%s has no annotation %s", pod.Name, key)
			}
		}
	}
	if secret := volume.Secret; secret != nil {
		for _, item := range secret.Items {
			files[item.Path] = o.secretValue(t, secret.SecretName, item.Key)
		}
		if len(secret.Items) == 0 {
			for key, value := range named[*corev1.Secret](t, o, secret.SecretName).Data {
				files[key] = string(value)
			}
		}
	}
	return files
}

func TestRunnerRefusesUnknownFields(t *testing.T) {
	t.Parallel()
	spec := all[*appsv1.StatefulSet](render(t, "atoll"))[0].Spec
	spec.Template.Spec.HostNetwork = true
	spec.Template.Spec.Containers[0].VolumeMounts[0].SubPath = "a"
	spec.PodManagementPolicy = appsv1.OrderedReadyPodManagement
	want := []string{`podManagementPolicy="OrderedReady"`, `template.spec.containers.volumeMounts.subPath="a"`, `template.spec.hostNetwork=true`}
	if got := slices.Sorted(slices.Values(unknownFields(t, spec))); !slices.Equal(got, want) {
		t.Errorf("unknown fields %q, want %q", got, want)
	}
}
