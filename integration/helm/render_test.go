package helm

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	monitoringv1 "github.com/prometheus-operator/prometheus-operator/pkg/apis/monitoring/v1"
	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/apimachinery/pkg/util/yaml"
)

const (
	helmProgram = "helm.sh/helm/v4/cmd/helm@v4.3.2"
	chart       = "../../deploy/helm"
	namespace   = "databases"
)

// run returns a command's standard output. An error includes all of its output.
func run(program string, args ...string) (string, error) {
	var stderr strings.Builder
	cmd := exec.Command(program, args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s %s: %w\n%s%s", program, strings.Join(args, " "), err, out, &stderr)
	}
	return strings.TrimSpace(string(out)), err
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// helmPath builds Helm once, because parallel calls of `go run` would each compile it.
var helmPath = sync.OnceValues(func() (path string, err error) {
	// `go run` stores the executable in the build cache. The run that links it may print the path of a temporary copy.
	for range 2 {
		if path, err = run("go", "run", "-exec", "echo", helmProgram); err != nil {
			break
		}
	}
	return path, err
})

// helm runs Helm with one values file for each YAML text. It doesn't use the user's kubeconfig.
func helm(t *testing.T, args []string, values ...string) (string, error) {
	t.Helper()
	program, err := helmPath()
	check(t, err)
	dir := t.TempDir()
	kubeconfig := filepath.Join(dir, "kubeconfig")
	check(t, os.WriteFile(kubeconfig, nil, 0o600))
	args = append([]string{"--kubeconfig", kubeconfig, "--namespace", namespace}, args...)
	for i, text := range values {
		path := filepath.Join(dir, fmt.Sprint(i, ".yaml"))
		check(t, os.WriteFile(path, []byte(text), 0o600))
		args = append(args, "--values", path)
	}
	return run(program, args...)
}

func readFile(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	check(t, err)
	return string(text)
}

type object interface {
	runtime.Object
	metav1.Object
}

// objects is the content of a Kubernetes namespace.
type objects []object

func render(t *testing.T, release string, values ...string) objects {
	t.Helper()
	out, err := helm(t, []string{"template", release, chart}, values...)
	check(t, err)
	rendered, err := decode(out)
	check(t, err)
	return rendered
}

func newScheme() (*runtime.Scheme, error) {
	scheme := runtime.NewScheme()
	builder := runtime.NewSchemeBuilder(corev1.AddToScheme, appsv1.AddToScheme, batchv1.AddToScheme, policyv1.AddToScheme, monitoringv1.AddToScheme)
	return scheme, builder.AddToScheme(scheme)
}

// decode fails on unknown kinds, on unknown and duplicate fields, and on values of the wrong type.
func decode(manifest string) (objects, error) {
	scheme, err := newScheme()
	if err != nil {
		return nil, err
	}
	decoder := serializer.NewCodecFactory(scheme, serializer.EnableStrict).UniversalDeserializer()
	documents := yaml.NewYAMLReader(bufio.NewReader(strings.NewReader(manifest)))
	var decoded objects
	for {
		document, err := documents.Read()
		if errors.Is(err, io.EOF) {
			return decoded, nil
		}
		if err != nil {
			return nil, err
		}
		o, _, err := decoder.Decode(document, nil, nil)
		if err != nil {
			return nil, fmt.Errorf("%w in\n%s", err, document)
		}
		decoded = append(decoded, o.(object))
	}
}

func all[T object](in objects) (found []T) {
	for _, o := range in {
		if typed, ok := o.(T); ok {
			found = append(found, typed)
		}
	}
	return found
}

func named[T object](t *testing.T, in objects, name string) T {
	t.Helper()
	candidates := all[T](in)
	i := slices.IndexFunc(candidates, func(o T) bool { return o.GetName() == name })
	if i < 0 {
		t.Fatalf("there is no %T called %s", *new(T), name)
	}
	return candidates[i]
}

func newSecret(name string, data map[string]string) *corev1.Secret {
	secret := &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Name: name}, Data: map[string][]byte{}}
	for key, value := range data {
		secret.Data[key] = []byte(value)
	}
	return secret
}

const (
	adminToken = "admin-token-of-the-test"
	shopToken  = "shop-token-$(HOME)-of-the-test"
	blogToken  = "blog-token-of-the-test"
)

// userObjects returns the objects that the values of these tests expect a user to have created.
func userObjects() objects {
	return objects{
		newSecret("credentials", map[string]string{
			// A Secret that is made from a file often ends in a newline.
			"cluster-secret": "cluster-secret-of-the-test-0123456789\n", "admin-token": adminToken + "\n",
			"shop": shopToken, "blog": blogToken, "access-key": "a", "secret-key": "b", "backup-key": "c", "client-secret": "d",
		}),
		newSecret("certificate", map[string]string{"tls.crt": "", "tls.key": "", "ca.crt": ""}),
		&corev1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{Name: "backups"}},
	}
}
