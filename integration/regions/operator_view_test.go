package regions

import (
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/webtest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// standbyShapes are the layouts in which the operator's view of a standby is checked.
var standbyShapes = map[string]cluster.Shape{
	"one-server": {Groups: []int{1}, Servers: true},
	"separate":   {Groups: []int{2, 1}, Metas: 3},
}

func visitConsole(p *cluster.Process) *webtest.Client {
	return webtest.NewClientOn(p.T, cluster.Machine(), "http://"+p.HTTPAddr)
}

func signInToConsole(p *cluster.Process, token string) *webtest.Client {
	visitor := visitConsole(p)
	visitor.Get("/sign-in").Submit("token", token).WantRedirect("/")
	return visitor
}

func TestConsoleOfAStandbyAlone(t *testing.T) {
	losses := map[string]func(*failbackBed){
		"cut": func(b *failbackBed) { b.Cut() },
		"killed,restarted": func(b *failbackBed) {
			b.East.Kill()
			b.West.Kill()
			b.West.Start()
		},
		"cut,power-cut": func(b *failbackBed) {
			b.Cut()
			for _, p := range b.West.All() {
				p.CutPower()
			}
			b.West.Start()
		},
	}
	for layout, shape := range standbyShapes {
		for name, lose := range losses {
			t.Run(layout+","+name, func(t *testing.T) {
				simulation.Run(t, func(t *testing.T) { checkConsoleOfAStandbyAlone(startFailbackBed(t, shape), lose) })
			})
		}
	}
}

func checkConsoleOfAStandbyAlone(b *failbackBed, lose func(*failbackBed)) {
	admin := signInToConsole(b.west, b.west.AdminToken())
	tenant := signInToConsole(b.west, b.shop)
	time.Sleep(5 * time.Second)
	b.set(b.East, b.shop, "last")
	written := time.Now().Add(-time.Second)
	time.Sleep(2 * time.Second)
	lose(b)
	lost := time.Now()
	time.Sleep(time.Minute)

	asked := time.Now()
	page := admin.Get("/namespaces").Want(http.StatusServiceUnavailable, "is in a standby region", "The last writes in region west")
	if took := time.Since(asked); took > 10*time.Second {
		b.T.Errorf("the page took %v", took)
	}
	shown := regexp.MustCompile(`Group 1\s*Has every write up to (\S+ \S+) UTC`).FindStringSubmatch(webtest.Text(page.ByID("standby")))
	if shown == nil {
		b.T.Fatalf("the page has no time of group 1: %s", webtest.Text(page.ByID("standby")))
	}
	if at, err := time.Parse(time.DateTime, shown[1]); err != nil || at.Before(written.Truncate(time.Second)) || at.After(lost) {
		b.T.Errorf("the page shows %s, but the last write was at %v, and the region was lost at %v", shown[1], written, lost)
	}

	if text := webtest.Text(tenant.Get("/").Want(http.StatusServiceUnavailable, "admin token").ByID("standby")); strings.Contains(text, "Group 1") {
		b.T.Errorf("a tenant sees %s", text)
	}
	visitConsole(b.west).Get("/").WantRedirect("/sign-in")
	visitConsole(b.west).Get("/sign-in").Submit("token", "not-a-token").Want(http.StatusUnauthorized)
	visitConsole(b.west).Get("/sign-in").Submit("token", b.shop).Want(http.StatusServiceUnavailable, "Only an admin token")
	b.west.CLIPrints(`/sign-in\?code=`, "console")
	page = signInToConsole(b.west, b.west.AdminToken()).Get("/").Want(http.StatusServiceUnavailable)

	b.run(b.west, strings.TrimPrefix(webtest.Text(page.ByID("promote-command")), "atoll "))
	admin.Get("/").Want(http.StatusOK, "Overview")
	b.awaitKey(b.West.Data()[0], b.shop, "last")
}

// No error of a cut-off standby may send the operator to `group set-primary`, which needs the other region.
func TestErrorsOfACutOffStandby(t *testing.T) {
	for layout, shape := range standbyShapes {
		t.Run(layout, func(t *testing.T) {
			simulation.Run(t, func(t *testing.T) {
				b := startFailbackBed(t, shape)
				standby := b.West.Groups[0][0]
				b.Cut()
				time.Sleep(30 * time.Second)
				asAdmin := "AUTH " + standby.AdminToken() + ";"
				address := strings.Replace(standby.RESPAddr, ":", " ", 1)
				for _, lines := range []string{
					"SET k v", "FLUSHALL", "BLPOP list 1", "WATCH k", "MULTI;SET k v;EXEC", "EVAL return(redis.call('SET','k','v')) 0",
					"WRITABLE", asAdmin + "REPLICAOF NO ONE", asAdmin + "FAILOVER TO " + address + " TIMEOUT 100 FORCE",
				} {
					if got := lastReply(t, standby.RESPAddr, b.shop, lines); !strings.Contains(got, "atoll region promote") || strings.Contains(got, "group set-primary") {
						t.Errorf("%s: %s", lines, got)
					}
				}
				for _, addr := range []string{standby.RESPAddr, standby.BalancerAddr} {
					for _, lines := range []string{"SET k v", "PUBLISH news hello", "WAIT 1 100", "SCRIPT FLUSH", "FUNCTION FLUSH", asAdmin + "FAILOVER TO " + address} {
						if got := lastReply(t, addr, b.shop, lines); strings.Contains(got, "group set-primary") {
							t.Errorf("%s at %s: %s", lines, addr, got)
						}
					}
				}
			})
		})
	}
}

// lastReply sends commands, which are separated by semicolons, on a new connection.
func lastReply(t *testing.T, addr, token, lines string) (reply string) {
	conn, err := cluster.DialRaw(addr)
	cluster.Must(t, err)
	defer conn.Close()
	for line := range strings.SplitSeq("AUTH "+token+";"+lines, ";") {
		reply = fmt.Sprint(conn.Do(strings.Fields(line)...))
	}
	return reply
}

// After a failback, the charts and the audit log tell what has happened.
func TestRecordsOfAPromotion(t *testing.T) {
	for layout, shape := range standbyShapes {
		t.Run(layout, func(t *testing.T) {
			simulation.Run(t, func(t *testing.T) {
				b := startFailbackBed(t, shape)
				b.Cut()
				b.run(b.east, "ns create blog")
				b.promote()
				b.Heal()
				b.awaitReturn()
				b.awaitOutput("region lost-changes", "blog")
				checkPromotionIsMarked(b, b.west)
				b.switchBack()
				checkPromotionIsMarked(b, b.east)

				const lostChange = "in region east, namespace blog was created"
				audit := signInToConsole(b.east, b.east.AdminToken()).Get("/audit").Want(http.StatusOK, lostChange, "group 1 has its writes up to")
				listed := b.east.CLIPrints(`(?s).*`+lostChange+`.*`, "audit", "list", "--last", "0")[0]
				for _, text := range []string{webtest.Text(audit.ByID("records")), listed} {
					if stored := regexp.MustCompile(`.{0,80}(\\|\d=\d).{0,80}`).FindString(text); stored != "" {
						t.Errorf("the audit log shows a list as it is stored: %s", stored)
					}
				}
			})
		})
	}
}

func checkPromotionIsMarked(b *failbackBed, meta *cluster.Process) {
	b.T.Helper()
	console := signInToConsole(meta, meta.AdminToken())
	for _, path := range []string{"/history", "/namespaces/shop", "/data-nodes/" + cluster.FlagValue(b.West.Data()[0].Args, "--node-id")} {
		console.Get(path).Want(http.StatusOK, "Promotion of region west")
	}
	tenant, err := cluster.NewAdminClient(meta.HTTPAddr, b.shop)
	cluster.Must(b.T, err)
	defer tenant.Close()
	usage, err := tenant.UsageHistory(b.T.Context(), "shop")
	cluster.Must(b.T, err)
	if !slices.ContainsFunc(usage.Marks, func(m adminapi.HistoryMark) bool { return m == adminapi.HistoryMark{At: m.At, Kind: "promotion"} }) {
		b.T.Errorf("a tenant has the marks %+v", usage.Marks)
	}
}
