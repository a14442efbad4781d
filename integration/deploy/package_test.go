package deploy

import (
	"flag"
	"fmt"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
)

var testPackage = flag.Bool("package", false, "build the Debian package, and install it on a fresh Debian root")

// TestPackage builds the Debian package of the checkout as docs/install.md shows, and installs it.
func TestPackage(t *testing.T) {
	if !*testPackage {
		t.Skip("the package is built with -package")
	}
	cluster.NeedProgram(t, "dpkg-deb")
	dir := t.TempDir()
	outputOf(t, ".", "../../deploy/package/build", dir, runtime.GOARCH)
	packages, err := filepath.Glob(filepath.Join(dir, "atoll_*.deb"))
	if err != nil || len(packages) != 1 {
		t.Fatalf("packages %q, %v", packages, err)
	}

	// TestPackageLinks follows the links in what deploy/package/manual copies.
	outputOf(t, dir, "dpkg-deb", "-x", packages[0], "root")
	outputOf(t, ".", "../../deploy/package/manual", filepath.Join(dir, "manual"))
	outputOf(t, dir, "diff", "-r", "-x", "copyright", "-x", noticesFile, "manual", "root/usr/share/doc/atoll")

	checkInstalledPackage(t, packages[0])
}

// checkInstalledPackage takes a package through its life on a fresh Debian root, with and without systemd.
func checkInstalledPackage(t *testing.T, deb string) {
	image := bootstrapDebian(t)
	t.Run("with systemd", func(t *testing.T) {
		d := bootDebian(t, image, deb)
		d.install()
		d.runMainJob()
		d.reinstall()
		d.removeAndPurge()
		d.runOtherUnits()
	})
	t.Run("without systemd", func(t *testing.T) {
		d := startDebian(t, deb, image, "sleep", "1h")
		d.run("dpkg --purge systemd")
		d.run(installPackage)
		d.expect("id -gn atoll", "atoll")
		d.run("install -d -o atoll -m 0700 /var/lib/atoll")
		cluster.MustDocker(t, "exec", "-d", "-u", "atoll", d.container, "atoll", "server", "--config", "/etc/atoll/server.yaml")
		d.await("atoll cli SET k v", "OK")
		d.run("apt-get purge -qy atoll")
	})
}

const installPackage = "apt-get install -qy --no-install-recommends /root/atoll.deb"

// tenants are the namespaces of the main job. Each has the key "owner", whose value is its name.
var tenants = []string{"shop", "blog", "wiki"}

func tokenOf(tenant string) string { return tenant + "-token-for-the-release-test" }

func (d debian) install() {
	d.run(installPackage)
	d.expect("dpkg --verify atoll", "")
	for _, kind := range []string{"server", "meta", "data"} {
		d.expect("systemctl show -P ActiveState -P UnitFileState atoll-"+kind, "inactive\ndisabled")
		d.run("test -s /usr/share/man/man1/atoll-" + kind + ".1.gz")
	}
}

// runMainJob starts the server with the packaged configuration, and adds tenants, a replica and a backup.
func (d debian) runMainJob() {
	d.run("systemctl enable --now atoll-server")
	d.expect("stat -c %U /proc/$(systemctl show -P MainPID atoll-server)", "atoll")
	d.expect("stat -c '%U %a' /var/lib/atoll", "atoll 700")
	for _, tenant := range tenants {
		d.run("atoll ns create " + tenant + " --secret " + tokenOf(tenant))
		d.expect(asTenant(tenant, 6379, "SET owner "+tenant), "OK")
	}

	d.run(`atoll node invite -q >/etc/atoll/join-token
cat >>/etc/atoll/data.yaml <<END
join: 127.0.0.1:7379
join-token-file: /etc/atoll/join-token
resp-addr: 127.0.0.1:6380
cluster-addr: 127.0.0.1:7380
END
systemctl enable --now atoll-data`)
	d.awaitTenants(6380)

	// The units' sandbox must leave the directory for backups writable.
	d.run("install -d -o atoll -g atoll /var/backups/atoll")
	d.run("atoll backup schedule --to /var/backups/atoll --every 24h")
	d.run("atoll backup run")
	d.run("atoll backup verify")

	killed := d.run("systemctl show -P MainPID atoll-server")
	d.run("systemctl kill --signal KILL atoll-server")
	d.await("systemctl show -P NRestarts -P ActiveState atoll-server", "1\nactive")
	d.expectRestarted("atoll-server", killed)
	d.awaitTenants(6379)
}

// reinstall runs the same scripts as an upgrade. Only the running services restart, and an edited configuration file stays.
func (d debian) reinstall() {
	server := d.run("systemctl show -P MainPID atoll-server")
	data := d.run("systemctl show -P MainPID atoll-data")
	d.run(installPackage + " --reinstall")
	d.expectRestarted("atoll-server", server)
	d.expectRestarted("atoll-data", data)
	d.expect("systemctl show -P ActiveState atoll-meta", "inactive")
	d.awaitTenants(6379)
	d.awaitTenants(6380)
}

// removeAndPurge checks that a removal stops the services, a purge deletes the configuration, and the data survives both.
func (d debian) removeAndPurge() {
	d.run("apt-get remove -qy atoll")
	d.expect("systemctl show -P MainPID atoll-server atoll-data | xargs", "0 0")
	d.expect("find /usr /etc/systemd -name '*atoll*'", "")
	d.run("grep 6380 /etc/atoll/data.yaml")

	d.run("apt-get purge -qy atoll")
	d.expect("ls /etc/atoll", "join-token")

	d.run(installPackage)
	d.run("systemctl start atoll-server")
	d.awaitTenants(6379)
	d.run("systemctl stop atoll-server")
	d.expect("systemctl show -P Result atoll-server", "success")
}

// runOtherUnits starts a separate metadata node with its packaged configuration.
func (d debian) runOtherUnits() {
	d.run("systemctl start atoll-meta")
	d.await("atoll ns create other --config /etc/atoll/meta.yaml >/dev/null && echo created", "created")
}

func asTenant(tenant string, port int, command string) string {
	return fmt.Sprintf("atoll cli --resp-addr 127.0.0.1:%d --token %s %s", port, tokenOf(tenant), command)
}

func (d debian) awaitTenants(port int) {
	d.t.Helper()
	for _, tenant := range tenants {
		d.await(asTenant(tenant, port, "GET owner"), tenant)
	}
}

func (d debian) expectRestarted(unit, oldPID string) {
	d.t.Helper()
	if pid := d.run("systemctl show -P MainPID " + unit); pid == oldPID || pid == "0" {
		d.t.Fatalf("%s had the process %s, and now has %s", unit, oldPID, pid)
	}
}
