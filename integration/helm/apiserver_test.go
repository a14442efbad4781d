package helm

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer"
)

// servedKinds are the kinds that the chart renders by default, by the path of their API group.
var servedKinds = map[string][]string{
	"/api/v1":         {"Secret", "Service", "ConfigMap"},
	"/apis/apps/v1":   {"StatefulSet"},
	"/apis/policy/v1": {"PodDisruptionBudget"},
}

// apiServer is a mock of Kubernetes' API server, with just enough for Helm to install, upgrade and roll back. It stores objects as they
// come, so a server-side apply replaces the whole object, as it does for a single field manager.
type apiServer struct {
	t          *testing.T
	kubeconfig string
	decoder    runtime.Decoder

	mu     sync.Mutex
	stored map[string]object // By path.
}

func startAPIServer(t *testing.T) *apiServer {
	scheme, err := newScheme()
	check(t, err)
	s := &apiServer{t: t, kubeconfig: filepath.Join(t.TempDir(), "kubeconfig"), stored: map[string]object{}}
	s.decoder = serializer.NewCodecFactory(scheme).UniversalDeserializer()
	mux := http.NewServeMux()
	serveText := func(path, text string) {
		mux.HandleFunc(path, func(w http.ResponseWriter, _ *http.Request) { reply(w, http.StatusOK, json.RawMessage(text)) })
	}
	group := func(name string) string {
		return fmt.Sprintf(`{"name": %q, "versions": [{"groupVersion": "%[1]s/v1", "version": "v1"}]}`, name)
	}
	serveText("/version", `{"major": "1", "minor": "37", "gitVersion": "v1.37.0"}`)
	mux.HandleFunc("/openapi/v2", func(http.ResponseWriter, *http.Request) {}) // Helm validates hooks, and an empty schema allows all.
	serveText("/api", `{"versions": ["v1"]}`)
	serveText("/apis", `{"groups": [`+group("apps")+","+group("policy")+`]}`)
	for prefix, kinds := range servedKinds {
		version := strings.TrimPrefix(strings.TrimPrefix(prefix, "/apis/"), "/api/")
		var resources []string
		for _, kind := range kinds {
			resources = append(resources, fmt.Sprintf(`{"name": "%ss", "kind": %q, "namespaced": true}`, strings.ToLower(kind), kind))
			collection := collectionPath(version, kind)
			mux.HandleFunc("GET "+collection, func(w http.ResponseWriter, r *http.Request) { s.list(w, r, version, kind) })
			mux.HandleFunc("POST "+collection, s.write)
			mux.HandleFunc(collection+"/{name}", s.serveObject)
		}
		serveText(prefix, fmt.Sprintf(`{"groupVersion": %q, "resources": [%s]}`, version, strings.Join(resources, ",")))
	}
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	check(t, os.WriteFile(s.kubeconfig, fmt.Appendf(nil,
		"{current-context: a, contexts: [{name: a, context: {cluster: a}}], clusters: [{name: a, cluster: {server: %q}}]}", server.URL), 0o600))
	return s
}

func collectionPath(groupVersion, kind string) string {
	prefix := "/apis/"
	if groupVersion == "v1" {
		prefix = "/api/"
	}
	return fmt.Sprintf("%s%s/namespaces/%s/%ss", prefix, groupVersion, namespace, strings.ToLower(kind))
}

func reply[T any](w http.ResponseWriter, status int, body T) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	json.NewEncoder(w).Encode(body)
}

func (s *apiServer) helm(args []string, values ...string) (string, error) {
	s.t.Helper()
	return helm(s.t, append(args, "--kubeconfig", s.kubeconfig, "--qps=1000"), values...)
}

// apply stores objects, like kubectl apply.
func (s *apiServer) apply(list objects) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, o := range list {
		kind := o.GetObjectKind().GroupVersionKind()
		s.stored[collectionPath(kind.GroupVersion().String(), kind.Kind)+"/"+o.GetName()] = o
	}
}

func (s *apiServer) objects() objects {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Values(s.stored))
}

func (s *apiServer) write(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	decoded, kind, err := s.decoder.Decode(body, nil, nil)
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	decoded.GetObjectKind().SetGroupVersionKind(*kind)
	if service, ok := decoded.(*corev1.Service); ok && service.Spec.ClusterIP == "" { // Helm waits for an address.
		service.Spec.ClusterIP = "192.0.2.1"
	}
	s.apply(objects{decoded.(object)})
	reply(w, http.StatusOK, decoded)
}

func (s *apiServer) serveObject(w http.ResponseWriter, r *http.Request) {
	if r.Method == http.MethodPut || r.Method == http.MethodPatch {
		s.write(w, r)
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	o, ok := s.stored[r.URL.Path]
	if !ok {
		http.NotFound(w, r)
		return
	}
	if r.Method == http.MethodDelete {
		delete(s.stored, r.URL.Path)
	}
	reply(w, http.StatusOK, o)
}

func (s *apiServer) list(w http.ResponseWriter, r *http.Request, groupVersion, kind string) {
	selector, err := labels.Parse(r.FormValue("labelSelector"))
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	list := struct {
		APIVersion string  `json:"apiVersion"`
		Kind       string  `json:"kind"`
		Items      objects `json:"items"`
	}{APIVersion: groupVersion, Kind: kind + "List"}
	s.mu.Lock()
	defer s.mu.Unlock()
	for at, o := range s.stored {
		if path.Dir(at) == r.URL.Path && selector.Matches(labels.Set(o.GetLabels())) {
			list.Items = append(list.Items, o)
		}
	}
	reply(w, http.StatusOK, list)
}
