package helm

import (
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
)

// patience bounds every wait. It is long, so that a slow machine makes a test slow and not red.
const patience = 5 * time.Minute

func docker(t *testing.T, args ...string) string {
	t.Helper()
	out, err := run("docker", args...)
	check(t, err)
	return out
}

func uniqueName() string { return "atoll-helm-" + strings.ToLower(rand.Text()[:10]) }

func eventually(t *testing.T, try func() error) {
	t.Helper()
	for end := time.Now().Add(patience); ; time.Sleep(100 * time.Millisecond) {
		err := try()
		if err == nil {
			return
		}
		if time.Now().After(end) {
			t.Fatal(err)
		}
	}
}

// kubelet runs pods as Docker containers on a network of their own.
type kubelet struct {
	owner   *testing.T // The test that outlives all containers.
	network string
	gateway netip.Addr
	dir     string // Holds the volumes.

	mu     sync.Mutex
	lastIP netip.Addr // No address is used twice.
}

func newKubelet(t *testing.T) *kubelet {
	k := &kubelet{owner: t, network: uniqueName(), dir: t.TempDir()}
	// Docker accepts --ip only on a network with an explicit subnet, so let it choose a free subnet first.
	docker(t, "network", "create", "--internal", k.network)
	subnet := docker(t, "network", "inspect", "--format", "{{(index .IPAM.Config 0).Subnet}}", k.network)
	docker(t, "network", "rm", k.network)
	k.gateway = netip.MustParsePrefix(subnet).Addr().Next()
	k.lastIP = k.gateway
	docker(t, "network", "create", "--internal", "--subnet", subnet, "--gateway", k.gateway.String(), k.network)
	t.Cleanup(func() { docker(t, "network", "rm", k.network) })

	// Docker resolves the names of running containers, and forwards other queries. They end here with NXDOMAIN, which is
	// what a cluster's DNS answers for a pod that doesn't exist.
	dns, err := net.ListenPacket("udp", net.JoinHostPort(k.gateway.String(), "53"))
	check(t, err)
	var wg sync.WaitGroup
	wg.Go(func() {
		for message := make([]byte, 1500); ; {
			n, from, err := dns.ReadFrom(message)
			if err != nil {
				return
			}
			message[2], message[3] = 0x85, 0x83 // An authoritative response with the code 3.
			dns.WriteTo(message[:n], from)
		}
	})
	t.Cleanup(func() { dns.Close(); wg.Wait() })
	return k
}

func (k *kubelet) claimDir(name string) string { return filepath.Join(k.dir, name) }

// volumeDir prepares a volume with the owners and modes that Kubernetes gives it for an fsGroup. The shared claim
// "backups" is left as it is, which is the default of CSI drivers for ReadWriteMany.
func (k *kubelet) volumeDir(t *testing.T, o objects, pod *corev1.Pod, volume corev1.Volume, group int) string {
	dir, err := os.MkdirTemp(k.dir, volume.Name)
	check(t, err)
	if claim := volume.PersistentVolumeClaim; claim != nil {
		dir = k.claimDir(claim.ClaimName)
		for _, name := range []string{"lost+found", ".snapshot"} { // A new volume is not empty.
			check(t, os.MkdirAll(filepath.Join(dir, name), 0o700))
		}
		if claim.ClaimName == "backups" {
			return dir
		}
	}
	check(t, os.Chown(dir, 0, group))
	check(t, os.Chmod(dir, 0o775|os.ModeSetgid))
	mode := os.FileMode(0o644)
	if volume.Secret != nil && volume.Secret.DefaultMode != nil {
		mode = os.FileMode(*volume.Secret.DefaultMode)
	}
	for name, text := range o.files(t, pod, volume) {
		check(t, os.WriteFile(filepath.Join(dir, name), []byte(text), mode))
	}
	return dir
}

// container is a started pod.
type container struct {
	*corev1.Pod
	id, ip, host string
	deletedAt    atomic.Pointer[time.Time]
	readyAt      atomic.Pointer[time.Time] // nil while the pod isn't ready
	exited       context.Context
	exitCode     string // Set when exited is done.
}

// start runs a pod. unknownFields lists what it implements.
func (k *kubelet) start(t *testing.T, o objects, pod *corev1.Pod) *container {
	k.mu.Lock()
	k.lastIP = k.lastIP.Next()
	c := &container{Pod: pod, id: uniqueName(), ip: k.lastIP.String(), host: o.dnsName(t, pod, "cluster.local")}
	k.mu.Unlock()
	spec, ids := pod.Spec.Containers[0], pod.Spec.SecurityContext
	memory := fmt.Sprint(spec.Resources.Limits.Memory().Value())
	flags := []string{
		"create", "--name", c.id, "--pull=never", "--hostname", pod.Name, "--network", k.network, "--ip", c.ip, "--dns", k.gateway.String(),
		"--user", fmt.Sprint(*ids.RunAsUser, ":", *ids.RunAsGroup), "--group-add", fmt.Sprint(*ids.FSGroup),
		"--read-only", "--cap-drop=ALL", "--security-opt=no-new-privileges", "--memory", memory, "--memory-swap", memory,
	}
	// The gateway's address stands in for the cluster IP of the API's Service.
	flags = append(flags, "--add-host", fmt.Sprintf("%s.%s.svc:%s", o.apiService(t).Name, namespace, k.gateway))
	if c.host != "" {
		flags = append(flags, "--network-alias", c.host)
	}
	for _, mount := range spec.VolumeMounts {
		dir := k.volumeDir(t, o, pod, volumeOf(t, pod, mount), int(*ids.FSGroup))
		flags = append(flags, "--mount", fmt.Sprintf("type=bind,src=%s,dst=%s,readonly=%t", dir, mount.MountPath, mount.ReadOnly))
	}
	args, env := o.command(t, pod)
	for name, value := range env {
		flags = append(flags, "--env", name+"="+value)
	}
	docker(t, append(append(flags, spec.Image), args...)...)
	var wg sync.WaitGroup
	k.owner.Cleanup(func() {
		c.deletedAt.Store(new(time.Now()))
		if k.owner.Failed() || *podLogs {
			k.owner.Logf("log of %s at %s:\n%s", pod.Name, c.ip, c.log())
		}
		if _, err := run("docker", "rm", "--force", "--volumes", c.id); err != nil {
			k.owner.Error(err)
		}
		wg.Wait()
	})
	docker(t, "start", c.id)
	k.watch(c, &wg)
	return c
}

// watch runs a container's probes until it exits. Where Kubernetes would restart a container, the test fails.
func (k *kubelet) watch(c *container, wg *sync.WaitGroup) {
	exited, exit := context.WithCancel(context.Background())
	c.exited = exited
	wg.Go(func() {
		defer exit()
		c.exitCode, _ = run("docker", "wait", c.id)
		if c.Spec.RestartPolicy != corev1.RestartPolicyNever && c.deletedAt.Load() == nil {
			k.owner.Errorf("%s exited by itself with code %s", c.Name, c.exitCode)
		}
	})
	wg.Go(func() {
		c.probe(c.Spec.Containers[0].ReadinessProbe, func(err error) {
			if err != nil {
				c.readyAt.Store(nil)
			} else {
				c.readyAt.CompareAndSwap(nil, new(time.Now()))
			}
		})
	})
	wg.Go(func() {
		c.probe(c.Spec.Containers[0].LivenessProbe, func(err error) {
			if err != nil && c.deletedAt.Load() == nil {
				k.owner.Errorf("%s failed its liveness probe: %v", c.Name, err)
			}
		})
	})
}

// probe reports each success, and each failure from the probe's threshold on.
func (c *container) probe(probe *corev1.Probe, report func(error)) {
	for failures := int32(0); probe != nil; {
		err := c.get(probe.HTTPGet, time.Duration(probe.TimeoutSeconds)*time.Second)
		if failures++; err == nil {
			failures = 0
		}
		if err == nil || failures >= probe.FailureThreshold {
			report(err)
		}
		select {
		case <-c.exited.Done():
			return
		case <-time.After(time.Duration(probe.PeriodSeconds) * time.Second):
		}
	}
}

func (c *container) get(action *corev1.HTTPGetAction, timeout time.Duration) error {
	client := http.Client{Timeout: timeout, Transport: &http.Transport{DisableKeepAlives: true}}
	response, err := client.Get(fmt.Sprintf("http://%s:%d%s", c.ip, portOf(c.Pod, action.Port), action.Path))
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if body, _ := io.ReadAll(response.Body); response.StatusCode >= 400 {
		return fmt.Errorf("%s: %s: %s", action.Path, response.Status, body)
	}
	return nil
}

func (c *container) log() string {
	out, _ := exec.Command("docker", "logs", "--timestamps", c.id).CombinedOutput()
	return string(out)
}

// stop deletes a pod: it runs the preStop hook, sends SIGTERM, and sends SIGKILL when the grace period ends. The test
// fails unless the hook succeeds and the process exits cleanly.
func (c *container) stop(t *testing.T) {
	start := time.Now()
	c.deletedAt.Store(&start)
	grace := time.Duration(*c.Spec.TerminationGracePeriodSeconds) * time.Second
	if hooks := c.Spec.Containers[0].Lifecycle; hooks != nil {
		if _, err := run("docker", append([]string{"exec", c.id}, hooks.PreStop.Exec.Command...)...); err != nil {
			t.Errorf("preStop of %s: %v", c.Name, err)
		}
	}
	hook := time.Since(start)
	docker(t, "stop", "-t", fmt.Sprint(max(int((grace-hook).Seconds()), 2)), c.id)
	if <-c.exited.Done(); c.exitCode != "0" {
		t.Errorf("%s exited with code %s", c.Name, c.exitCode)
	}
	t.Logf("%s stopped in %.1fs, with %.1fs of preStop", c.Name, time.Since(start).Seconds(), hook.Seconds())
}

func (c *container) kill(t *testing.T) {
	c.deletedAt.Store(new(time.Now()))
	docker(t, "kill", c.id)
	<-c.exited.Done()
}
