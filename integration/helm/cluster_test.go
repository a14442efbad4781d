package helm

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net"
	"reflect"
	"slices"
	"sync"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
)

// endpointLag is how long a Service still sends connections to a pod that is being deleted.
const endpointLag = time.Second

// cluster stands in for Kubernetes' controllers and Services, for one release called atoll.
type cluster struct {
	*kubelet
	image   string
	random  *rand.Rand
	user    objects // What the user has created.
	objects objects // That, and the release.
	values  []string

	podsMu sync.Mutex
	pods   map[string]*container
	dials  int
}

// concurrently runs subtests at the same time, and ends the test if one fails.
func concurrently(t *testing.T, subtests map[string]func(*testing.T)) {
	var wg sync.WaitGroup
	for name, f := range subtests {
		wg.Go(func() { t.Run(name, f) })
	}
	if wg.Wait(); t.Failed() {
		t.FailNow()
	}
}

// apply installs or upgrades the release with further values. As in Kubernetes, the StatefulSets and the hooks don't
// wait for each other. stop stops a pod whose template has changed.
func (c *cluster) apply(t *testing.T, values string, stop func(*testing.T, *container)) {
	c.values = append(c.values, values)
	o := append(render(t, "atoll", c.values...), c.user...)
	c.podsMu.Lock()
	c.objects = o
	c.podsMu.Unlock()
	controllers := map[string]func(*testing.T){}
	var added []*corev1.Pod
	for _, pod := range o.nodePods() {
		if c.pod(pod.Name) == nil {
			added = append(added, pod)
		}
	}
	for _, set := range all[*appsv1.StatefulSet](o) {
		if unknown := unknownFields(t, set.Spec); len(unknown) > 0 {
			t.Fatalf("%s has fields that the runner doesn't implement: %q", set.Name, unknown)
		}
		controllers[set.Name] = func(t *testing.T) { c.roll(t, set, stop) }
	}
	c.random.Shuffle(len(added), func(i, j int) { added[i], added[j] = added[j], added[i] })
	controllers["new pods"] = func(t *testing.T) {
		for _, pod := range added {
			t.Log("starting", pod.Name)
			c.create(t, pod)
		}
		start := time.Now()
		for _, pod := range added {
			c.waitReady(t, pod.Name)
		}
		if len(added) > 0 {
			t.Logf("%d new pods were ready %.1fs after the last had started", len(added), time.Since(start).Seconds())
		}
	}
	controllers["hooks"] = func(t *testing.T) {
		c.forward(t, o.apiService(t))
		for _, job := range all[*batchv1.Job](o) {
			c.runJob(t, job)
		}
	}
	concurrently(t, controllers)
}

// roll replaces a StatefulSet's outdated pods from the highest ordinal down, each when its predecessor is ready.
func (c *cluster) roll(t *testing.T, set *appsv1.StatefulSet, stop func(*testing.T, *container)) {
	for ordinal := int(*set.Spec.Replicas) - 1; ordinal >= 0; ordinal-- {
		pod := podOf(set, ordinal)
		if old := c.pod(pod.Name); old != nil && !reflect.DeepEqual(old.Pod, pod) {
			stop(t, old)
			c.create(t, pod)
			c.waitReady(t, pod.Name)
		}
	}
}

// runJob retries a Job's pod with Kubernetes' backoff.
func (c *cluster) runJob(t *testing.T, job *batchv1.Job) {
	if unknown := unknownFields(t, job.Spec); len(unknown) > 0 {
		t.Fatalf("%s has fields that the runner doesn't implement: %q", job.Name, unknown)
	}
	var failures int32
	for retries := 0; ; retries++ {
		pod := c.start(t, c.objects, podOfJob(job))
		<-pod.exited.Done()
		t.Logf("%s exited with code %s:\n%s", job.Name, pod.exitCode, pod.log())
		if pod.exitCode == "0" {
			return
		}
		if !ignoresExitCode(job, pod.exitCode) {
			failures++
		}
		backoff := 10 * time.Second << retries
		if failures > *job.Spec.BackoffLimit || backoff > patience/2 {
			t.Fatalf("%s keeps failing", job.Name)
		}
		time.Sleep(backoff)
	}
}

func (c *cluster) create(t *testing.T, pod *corev1.Pod) {
	started := c.start(t, c.objects, pod)
	ip := docker(t, "inspect", "--format", "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}", started.id)
	if old := c.pod(pod.Name); old != nil && old.ip == ip {
		t.Errorf("%s has returned with its old address %s", pod.Name, ip)
	}
	c.podsMu.Lock()
	defer c.podsMu.Unlock()
	c.pods[pod.Name] = started
}

func (c *cluster) pod(name string) *container {
	c.podsMu.Lock()
	defer c.podsMu.Unlock()
	return c.pods[name]
}

func (c *cluster) waitReady(t *testing.T, name string) {
	t.Helper()
	pod := c.pod(name)
	eventually(t, func() error {
		if pod.exited.Err() != nil {
			t.Fatalf("%s has exited", name)
		}
		if pod.readyAt.Load() == nil {
			return fmt.Errorf("%s is not ready", name)
		}
		return nil
	})
}

// dial connects to the ready pods of a Service in turn. The address is the Service's name and port.
func (c *cluster) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	var endpoints []string
	c.podsMu.Lock()
	for _, service := range all[*corev1.Service](c.objects) {
		port := service.Spec.Ports[0]
		for _, name := range slices.Sorted(maps.Keys(c.pods)) {
			pod := c.pods[name]
			deleted := pod.deletedAt.Load()
			if addr == fmt.Sprint(service.Name, ":", port.Port) && selects(service.Spec.Selector, pod) &&
				pod.readyAt.Load() != nil && (deleted == nil || time.Since(*deleted) < endpointLag) {
				endpoints = append(endpoints, fmt.Sprint(pod.ip, ":", portOf(pod.Pod, port.TargetPort)))
			}
		}
	}
	c.dials++
	turn := c.dials
	c.podsMu.Unlock()
	if len(endpoints) == 0 {
		return nil, errors.New(addr + " has no ready pod")
	}
	return (&net.Dialer{Timeout: 2 * time.Second}).DialContext(ctx, network, endpoints[turn%len(endpoints)])
}

// forward lets containers reach a Service at the gateway's address, until the test ends.
func (c *cluster) forward(t *testing.T, service *corev1.Service) {
	port := service.Spec.Ports[0].Port
	listener, err := net.Listen("tcp", fmt.Sprint(c.gateway, ":", port))
	check(t, err)
	var wg sync.WaitGroup
	t.Cleanup(func() { listener.Close(); wg.Wait() })
	wg.Go(func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			pod, err := c.dial(t.Context(), "tcp", fmt.Sprint(service.Name, ":", port))
			if err != nil {
				client.Close()
				continue
			}
			wg.Go(func() { io.Copy(pod, client); pod.Close() })
			wg.Go(func() { io.Copy(client, pod); client.Close() })
		}
	})
}

// atoll runs an operator's command in a pod, as kubectl exec does.
func (c *cluster) atoll(pod string, args ...string) (string, error) {
	return run("docker", append([]string{"exec", c.pod(pod).id, "/atoll"}, args...)...)
}

// query returns the JSON output of an operator's command, from the first of the pods that answers.
func query[T any](t *testing.T, c *cluster, pods []string, args ...string) (result T) {
	t.Helper()
	eventually(t, func() (err error) {
		for _, pod := range pods {
			var out string
			if out, err = c.atoll(pod, append(args, "--output=json")...); err == nil {
				check(t, json.Unmarshal([]byte(out), &result))
				break
			}
		}
		return err
	})
	return result
}
