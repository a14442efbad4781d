package helm

import (
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
)

// renderOver renders the chart against a mock API server that holds the installed objects, for the templates' lookups.
func renderOver(t *testing.T, installed objects, values ...string) (string, error) {
	t.Helper()
	server := startAPIServer(t)
	server.apply(installed)
	return server.helm([]string{"template", "atoll", chart, "--dry-run=server", "--disable-openapi-validation", "--take-ownership"}, values...)
}

// upgrade returns what an upgrade of the installed objects renders.
func upgrade(t *testing.T, installed objects) objects {
	t.Helper()
	out, err := renderOver(t, installed)
	check(t, err)
	upgraded, err := decode(out)
	check(t, err)
	return upgraded
}

// A rollback applies an earlier revision's manifest, which has everything but the hooks.
func TestRollbackCantChangeTheSecret(t *testing.T) {
	t.Parallel()
	installed := render(t, "atoll")
	if hook := named[*corev1.Secret](t, installed, "atoll").Annotations["helm.sh/hook"]; hook != "pre-install,pre-upgrade" {
		t.Errorf("the Secret is created by the hooks %q", hook)
	}
	if secrets := all[*corev1.Secret](upgrade(t, installed)); len(secrets) > 0 {
		t.Errorf("an upgrade renders the Secret again: %v", secrets)
	}
}

func TestSecretOfEarlierChartIsKept(t *testing.T) {
	t.Parallel()
	installed, other := render(t, "atoll"), render(t, "atoll")
	delete(named[*corev1.Secret](t, installed, "atoll").Annotations, "helm.sh/hook")
	upgraded := upgrade(t, installed)
	if hook := named[*corev1.Secret](t, upgraded, "atoll").Annotations["helm.sh/hook"]; hook != "" {
		t.Errorf("the Secret has left the release, for the hooks %q", hook)
	}
	for _, key := range []string{"cluster-secret", "admin-token"} {
		first := installed.secretValue(t, "atoll", key)
		if len(first) < 32 || first == other.secretValue(t, "atoll", key) {
			t.Errorf("%s is %q in two installations, or too short", key, first)
		}
		if second := upgraded.secretValue(t, "atoll", key); second != first {
			t.Errorf("an upgrade changes %s from %q to %q", key, first, second)
		}
	}
	if named[*corev1.Secret](t, installed, "atoll").Annotations["helm.sh/resource-policy"] != "keep" {
		t.Error("uninstalling deletes the Secret")
	}
}

func TestFixedValuesCantChange(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct{ before, after, want string }{
		{"meta: {replicas: 3}", "meta: {replicas: 5}", "meta.replicas can't be changed: the cluster was installed with 3"},
		{"mode: cluster", "mode: single", "mode can't be changed"},
		{"mode: single", "mode: cluster", "mode can't be changed"},
	} {
		if _, err := renderOver(t, render(t, "atoll", tt.before), tt.after); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("from %s to %s: got %v, want an error with %q", tt.before, tt.after, err, tt.want)
		}
	}
}
