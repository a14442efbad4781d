package helm

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	batchv1 "k8s.io/api/batch/v1"
)

// ignoresExitCode reports whether a Job doesn't count a pod with this exit code as a failure.
func ignoresExitCode(job *batchv1.Job, code string) bool {
	if job.Spec.PodFailurePolicy == nil {
		return false
	}
	for _, rule := range job.Spec.PodFailurePolicy.Rules {
		if slices.ContainsFunc(rule.OnExitCodes.Values, func(value int32) bool { return fmt.Sprint(value) == code }) {
			return rule.Action == batchv1.PodFailurePolicyActionIgnore
		}
	}
	return false
}

func TestHooksAcceptLaggingNodes(t *testing.T) {
	t.Parallel()
	o := render(t, "atoll", readFile(t, "testdata/full.yaml"))
	for _, name := range []string{"atoll-tenants", "atoll-access"} {
		job := named[*batchv1.Job](t, o, name)
		if !ignoresExitCode(job, "4") || ignoresExitCode(job, "1") {
			t.Fatalf("%s has the policy %v", name, job.Spec.PodFailurePolicy)
		}
		if job.Spec.PodFailurePolicy.Rules[0].OnPodConditions == nil {
			t.Errorf("%s lacks onPodConditions, which Kubernetes 1.26.0 requires", name)
		}
	}
}

func TestEmptyTokenValuesAreRejected(t *testing.T) {
	t.Parallel()
	for _, entry := range []string{`role: ""`, `rules: ""`, `rules: " "`, `rules: null`, `expires-at: ""`} {
		key, _, _ := strings.Cut(entry, ":")
		values := "tenants: [{name: a, tokens: [{label: web, secretKeyRef: {name: a, key: b}, " + entry + "}]}]"
		if _, err := helm(t, []string{"template", "atoll", chart}, values); err == nil || !strings.Contains(err.Error(), "/tenants/0/tokens/0/"+key) {
			t.Errorf("%s: got %v", entry, err)
		}
	}
}
