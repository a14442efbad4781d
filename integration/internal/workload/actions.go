package workload

import (
	"slices"
	"strconv"
	"strings"
)

// action is the kind of an operation.
type action string

const (
	appendWord       action = "APPEND"
	compareAndSet    action = "SET IFEQ" // Appends a word if the register is as it was last read.
	readCurrent      action = "read"     // The primary answers it.
	readLocal        action = "local read"
	readConstant     action = "read of the constant"
	setOnce          action = "SET NX" // Of a new key, which no later write can repair.
	setAndWait       action = "SET NX and WAIT"
	push             action = "RPUSH"
	take             action = "BLMOVE"
	transfer         action = "transfer in MULTI"
	transferByScript action = "transfer in EVAL"
	audit            action = "read transaction"
)

// actionRow says how an action is prepared and sent.
type actionRow struct {
	action   action
	weight   int
	writes   bool // It leaves a new id in the data.
	register bool
	send     func(*conn, *operation) error // Records the replies in the operation.
}

var actionTable = []actionRow{
	{action: appendWord, weight: 6, writes: true, register: true, send: sendAppend},
	{action: compareAndSet, weight: 1, writes: true, register: true, send: sendCompareAndSet},
	{action: readCurrent, weight: 1, register: true, send: sendReadCurrent},
	{action: readLocal, weight: 4, register: true, send: sendGet},
	{action: readConstant, weight: 1, send: sendReadConstant},
	{action: setOnce, weight: 1, writes: true, send: sendSetOnce},
	{action: setAndWait, weight: 1, writes: true, send: sendSetOnce},
	{action: push, weight: 1, writes: true, send: sendPush},
	{action: take, weight: 1, send: sendTake},
	{action: transfer, weight: 1, writes: true, send: sendTransfer},
	{action: transferByScript, weight: 1, writes: true, send: sendTransferByScript},
	{action: audit, weight: 2, send: sendAudit},
}

func rowOf(a action) actionRow {
	return actionTable[slices.IndexFunc(actionTable, func(row actionRow) bool { return row.action == a })]
}

// The keys that one request may combine share a hash tag.
const (
	registerPrefix = "register:"
	oncePrefix     = "once:"
	constantKey    = "constant" // Holds the tenant's name from the start.
	queueKey       = "{jobs}queue"
	takenKey       = "{jobs}taken"
	appliedKey     = "{bank}applied"
)

// usualReplicas is the number of replicas in each group, unless a test says otherwise.
const usualReplicas = 2

func accountKey(i int) string { return "{bank}account:" + strconv.Itoa(i) }

func readAccounts() (commands []command) {
	for i := range accounts {
		commands = append(commands, command{"GET", accountKey(i)})
	}
	return commands
}

func sendAppend(c *conn, o *operation) error {
	reply, err := c.do(command{"APPEND", o.key, o.id + separator})
	o.length = number(reply)
	return err
}

func sendCompareAndSet(c *conn, o *operation) error {
	set := command{"SET", o.key, o.text + o.id + separator, "IFEQ", o.text}
	if o.text == "" {
		set = append(set[:3], "NX")
	}
	reply, err := c.do(set)
	o.declined = err == nil && reply.Text != "OK"
	return err
}

// sendReadCurrent uses GETEX, which counts as a write, so that a replica forwards it.
func sendReadCurrent(c *conn, o *operation) error {
	reply, err := c.do(command{"GETEX", o.key})
	o.text = reply.Text
	return err
}

// sendGet sends a plain GET. It must be current if it goes through a balancer port, or if the node says that it is the primary.
func sendGet(c *conn, o *operation) error {
	get := command{"GET", o.key}
	if o.via.Balancer {
		reply, err := c.do(get)
		o.action = readCurrent
		o.text = reply.Text
		return err
	}
	replies, err := c.doAll(command{"ROLE"}, get, command{"ROLE"})
	if slices.Contains(texts(replies[0]), "master") && slices.Contains(texts(replies[2]), "master") {
		o.action = readCurrent
	}
	o.text = replies[1].Text
	return err
}

func sendReadConstant(c *conn, o *operation) error {
	reply, err := c.do(command{"GET", constantKey})
	o.text = reply.Text
	return err
}

func sendSetOnce(c *conn, o *operation) error {
	commands := []command{{"SET", oncePrefix + o.id, o.id, "NX"}}
	if o.action == setAndWait {
		commands = append(commands, command{"WAIT", strconv.Itoa(o.replicas), "100"})
	}
	replies, err := c.pipeline(commands...)
	if err == nil {
		err = firstError(replies[0])
	}
	o.declined = err == nil && replies[0].Text != "OK"
	o.copied = o.action == setAndWait && o.replicas > 0 && number(replies[1]) >= o.replicas
	return err
}

func sendPush(c *conn, o *operation) error {
	_, err := c.do(command{"RPUSH", queueKey, o.id})
	return err
}

func sendTake(c *conn, o *operation) error {
	reply, err := c.do(command{"BLMOVE", queueKey, takenKey, "LEFT", "RIGHT", "0.05"})
	o.id = reply.Text
	return err
}

// sendTransfer also writes a large hash that expires, which fills write buffers and leaves rows for the primary to sweep.
func sendTransfer(c *conn, o *operation) error {
	amount := strconv.Itoa(o.amount)
	expiring := "{bank}expiring:" + o.id
	_, err := c.transact(
		command{"DECRBY", accountKey(o.from), amount},
		command{"INCRBY", accountKey(o.to), amount},
		command{"HINCRBY", appliedKey, o.id, "1"},
		command{"HSET", expiring, "field", strings.Repeat("x", 4096)},
		command{"PEXPIRE", expiring, "20"})
	return err
}

func sendTransferByScript(c *conn, o *operation) error {
	const script = `redis.call('decrby', KEYS[1], ARGV[1]) redis.call('incrby', KEYS[2], ARGV[1]) return redis.call('hincrby', KEYS[3], ARGV[2], 1)`
	_, err := c.do(command{"EVAL", script, "3", accountKey(o.from), accountKey(o.to), appliedKey, strconv.Itoa(o.amount), o.id})
	return err
}

func sendAudit(c *conn, o *operation) error {
	reply, err := c.transact(readAccounts()...)
	for _, balance := range reply.List {
		o.amount += number(balance)
	}
	return err
}
