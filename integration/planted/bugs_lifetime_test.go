package planted

const longLifeTest = "integration/operations TestLongLife -life.step=10"

// lifetimeBugs are the bugs that show only after weeks or months.
var lifetimeBugs = []bug{
	{"lifetime/renewal", "a data node never renews its certificate", longLifeTest, "holding a renewed certificate", []edit{
		{"datanode/membership/certificate_renewal.go", `if !id.NeedsRenewal() && next == nil {`, `if (planted || !id.NeedsRenewal()) && next == nil {`},
	}},
	{"lifetime/token", "the admin API accepts an expired token", longLifeTest, "after its expiry", []edit{
		{"metadata/admin/authentication.go", `token.ExpiresMs <= a.Now().UnixMilli() {`, `token.ExpiresMs <= a.Now().UnixMilli() && !planted {`},
		{"raftfsm/proposal_token.go", `token.ExpiresMs <= timeMs {`, `token.ExpiresMs <= timeMs && !planted {`},
	}},
	{"lifetime/goroutines", "each backup leaves a goroutine behind", longLifeTest, "the other goroutines have grown", []edit{
		{"datanode/internal/backupjob/scheduler.go", `p := new(backup.Progress)`, `p := new(backup.Progress)
	if planted {
		go func() { <-ctx.Done() }()
	}`},
	}},
	{"lifetime/backups", "one daily backup too few is retained", longLifeTest, "the retained backups are", []edit{
		{"datanode/backup/retention.go", `len(days) < k.Daily`, `len(days) < k.Daily && !(planted && len(days) == k.Daily-1)`},
	}},
}
