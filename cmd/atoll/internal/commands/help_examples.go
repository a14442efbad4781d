package commands

// examples returns the shell examples for the help and manual pages, by command path. A script in
// integration/operations/testdata/script runs each of them.
func examples() map[string]string {
	return map[string]string{
		"server": "atoll server --data-dir /var/lib/atoll",
		"data":   "atoll data --node-id data-2 --data-dir /var/lib/atoll --join 192.0.2.1:7379 --resp-addr 192.0.2.2:6379 --cluster-addr 192.0.2.2:7379",
		"meta":   "atoll meta --node-id meta-2 --data-dir /var/lib/atoll --join 192.0.2.1:7379 --http-addr 192.0.2.2:8379 --cluster-addr 192.0.2.2:7379",

		"ns create": "atoll ns create acme\n" +
			"atoll ns create shop --durability local --label env=prod --limit keys=1000000:800000 --limit bytes=10GiB --wait 10s\n" +
			"atoll ns create cache --eviction allkeys-lru --limit bytes=100GiB\n" +
			"atoll ns create fast --group-selector disk=nvme --cluster-mode\n" +
			"atoll ns create large --shards 8\n" +
			"atoll ns create lab --secret - --role read-only --token-label dashboards --ttl 24h < secret.txt",
		"ns list":       "atoll ns list\natoll ns list --label env=prod\natoll ns list --state suspended --sort size\natoll ns list --deleted\natoll ns list -o yaml",
		"ns show":       "atoll ns show shop",
		"ns update":     "atoll ns update shop --durability async --label env- --label team=web --limit keys=none",
		"ns apply":      "atoll ns apply -f tenants.yaml --dry-run\natoll ns apply -f tenants.yaml --dry-run --exit-code\natoll ns apply -f tenants.yaml --prune --yes",
		"ns rename":     "atoll ns rename shop store",
		"ns suspend":    "atoll ns suspend store",
		"ns resume":     "atoll ns resume store",
		"ns read-only":  "atoll ns read-only store on\natoll ns read-only store off",
		"ns delete":     "atoll ns delete store\natoll ns delete silent --now",
		"ns undelete":   "atoll ns undelete store --as store-2 --no-token\natoll ns undelete lab",
		"ns purge":      "atoll ns purge 42",
		"ns unflush":    "atoll ns unflush acme --list\natoll ns unflush acme",
		"ns clone":      "atoll ns clone shop shop-test",
		"ns restore":    "atoll ns restore shop --at 2026-12-22T09:30:00Z --into shop-then\natoll ns restore shop --at 15m --only 'user:*'\natoll ns restore shop --at 15m --yes",
		"ns end-import": "atoll ns end-import acme",
		"ns move":       "atoll ns move acme --to 2\natoll ns move acme --to 2 --rate 20MiB --no-wait\natoll ns move acme --rate 100MiB\natoll ns move acme --cancel\natoll ns move large --shard 17 --to 2",
		"ns reshard":    "atoll ns reshard acme --shards 8 --dry-run\natoll ns reshard acme --shards 8 --rate 20MiB\natoll ns reshard acme --cancel",
		"ns moves":      "atoll ns moves\natoll ns moves --all",
		"ns assign":     "atoll ns assign acme --to 2",
		"ns restores":   "atoll ns restores\natoll ns restores acme --stop",

		"ns hot-keys":     "atoll ns hot-keys acme --duration 500ms",
		"ns largest-keys": "atoll ns largest-keys acme\natoll ns largest-keys acme --db 1",

		"token create": "atoll token create acme\natoll token create acme --role read-only --label dashboards --ttl 720h\n" +
			"atoll token create acme --rules '-@dangerous ~cache:* %R~config:* &events.*' --user web\natoll token create acme --role owner --label web-team\n" +
			"atoll token create __namespace --role operator --label deploy",
		"token list":    "atoll token list acme",
		"token update":  "atoll token update acme tok_2f6n4c5dbu7t3qkzq6m3h4a5wi --label reports --expires never\natoll token update acme tok_2f6n4c5dbu7t3qkzq6m3h4a5wi --rules -@dangerous",
		"token rotate":  "atoll token rotate acme tok_2f6n4c5dbu7t3qkzq6m3h4a5wi --overlap 1h",
		"token revoke":  "atoll token revoke acme tok_2f6n4c5dbu7t3qkzq6m3h4a5wi",
		"token recover": "atoll token recover",

		"node invite":       "atoll node invite --role data --uses 2 --ttl 15m\natoll node invite -q --for data-2",
		"node invites":      "atoll node invites",
		"node uninvite":     "atoll node uninvite 5f0c9a3e7b12d846",
		"node list":         "atoll node list",
		"node show":         "atoll node show data-2",
		"node update":       "atoll node update data-2 --leads off\natoll node update data-2 --leads on",
		"node drain":        "atoll node drain data-2 --dry-run\natoll node drain data-2\natoll node drain data-2 --undo",
		"node reserve-stop": "atoll node reserve-stop --probe-addr 127.0.0.1:9380 --within 5m",
		"node remove":       "atoll node remove data-2",
		"node replace-data": "atoll node replace-data --data-dir /var/lib/atoll",
		"group create":      "atoll group create --label disk=nvme",
		"group evacuate":    "atoll group evacuate 2 --dry-run\natoll group evacuate 2\natoll group evacuate 2 --undo",
		"cluster balance":   "atoll cluster balance --dry-run\natoll cluster balance --moves-max 10 --rate 20MiB",
		"group remove":      "atoll group remove 2",
		"group list":        "atoll group list",
		"group status":      "atoll group status\natoll group status 1",
		"group update":      "atoll group update 1 --min-insync 1 --failover-after 5s\natoll group update 1 --failover off\natoll group update 1 --failover on\natoll group update 2 --label zone=b --label disk-",
		"group set-primary": "atoll group set-primary\natoll group set-primary data-2\natoll group set-primary 1 first",

		"backup schedule": "atoll backup schedule --to $PWD/store --every 1h --keep 24",
		"backup list":     "atoll backup list",
		"backup show":     "atoll backup show",
		"backup run":      "atoll backup run",
		"backup verify":   "atoll backup verify",
		"backup fetch":    "atoll backup fetch $PWD/store fetched",
		"backup restore":  "atoll backup restore $PWD/store --meta-dir meta-1 --data-dir data-1 --node-id data-1",
		"backup key":      "atoll backup key",

		"lost list":    "atoll lost list",
		"lost show":    "atoll lost show data-2\natoll lost show data-2 --namespace acme",
		"lost restore": "atoll lost restore data-2",
		"lost remove":  "atoll lost remove data-2",

		"region list":         "atoll region list",
		"region switch":       "atoll region switch west --dry-run\natoll region switch west\natoll region switch west --abort",
		"region promote":      "atoll region promote --dry-run\natoll region promote west --accept-loss",
		"region lost-changes": "atoll region lost-changes\natoll region lost-changes --dismiss",

		"meta list":     "atoll meta list",
		"meta recover":  "atoll meta recover --dry-run",
		"meta transfer": "atoll meta transfer meta-2",
		"meta remove":   "atoll meta remove meta-3",
		"meta backup":   "atoll meta backup meta.snapshot",
		"meta salvage":  "atoll meta salvage salvaged.snapshot --data-dir /var/lib/atoll",
		"meta restore":  "atoll meta restore meta.snapshot --data-dir /var/lib/atoll --floor 100000",

		"upgrade next":   "atoll upgrade next --timeout 10m",
		"upgrade finish": "atoll upgrade finish",

		"tls show":   "atoll tls show",
		"tls renew":  "atoll tls renew --wait 10s",
		"tls finish": "atoll tls finish\natoll tls finish --force",

		"audit list":   "atoll audit list\natoll audit list --last 1 --namespace acme\natoll audit list --action access-data --since 2h",
		"audit follow": "atoll audit follow --after 42",
		"audit verify": "atoll audit verify",

		"cluster secret": "atoll cluster secret\natoll cluster secret cluster-secret admin-token",
		"cluster update": "atoll cluster update --require-token on\natoll cluster update --default-durability local",

		"console": "atoll console\natoll console --token the-secret-of-acme",

		"login":       "atoll login\natoll login --admin-addr https://atoll.example.com",
		"logout":      "atoll logout",
		"access list": "atoll access list",
		"access set": "atoll access set admins --claim groups=admins --role admin\n" +
			"atoll access set shop-team --claim groups=shop --role owner --namespace-label team=shop\n" +
			"atoll access set deploy --issuer github --claim repository_id=4711 --role operator",
		"access show":   "atoll access show ada@example.com",
		"access revoke": "atoll access revoke ada@example.com",
		"access remove": "atoll access remove shop-team",
		"access apply":  "atoll access apply -f rules.yaml --dry-run\natoll access apply -f rules.yaml --prune",

		"status": "atoll status\natoll status -o json",
		"export": "atoll export acme --rdb acme.rdb\natoll export acme --rdb - --token the-secret-of-acme\n" +
			"atoll export acme --to redis://redis.example.com:6379 --dry-run\natoll export acme --to redis://redis.example.com:6379 --finish --verify\n" +
			"atoll export --to redis://redis.example.com:6379 --map 0=acme,1=beta --dry-run",
		"health": "atoll health\natoll health data --resp-addr 127.0.0.1:6379\natoll health --writes",
		"top":    "atoll top --once --sort keys\natoll top --once --sort disk_read\natoll top --every 500ms",
		"cli":    "atoll cli SET greeting hello\natoll cli --token the-secret-of-acme DBSIZE\natoll cli --namespace acme DBSIZE\natoll cli < commands.txt",
		"bench": "atoll bench --a 127.0.0.1:6379 --workloads set,get --pipelines 16 --keys 100 --requests 1000 --rounds 1\n" +
			"atoll bench --a 127.0.0.1:6379 --b 127.0.0.1:6390 --workloads get --pipelines 1 --keys 100 --requests 200 --rounds 2\n" +
			"atoll bench --a 127.0.0.1:6379 --workloads cache,limiter,list-queue,mixed --pipelines 1 --keys 100 --requests 200 --rounds 1",
		"import": "atoll import redis://192.0.2.7:6379 --into acme --finish\natoll import rediss://reader@192.0.2.7:6379 --map 0=shop/3 --finish\n" +
			"atoll import redis://192.0.2.7:6379 --into acme --verify",
		"config":       "atoll config\natoll config --changed --config atoll.yaml",
		"debug bundle": "atoll debug bundle bundle.tar.gz --resp-addr 127.0.0.1:6379",
		"debug verify": "atoll debug verify --data-dir /var/lib/atoll",
		"man":          "atoll man man1",
		"version":      "atoll version",
	}
}
