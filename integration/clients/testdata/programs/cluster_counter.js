// Reads lines of a key and a number. Increments the key in a transaction of ioredis' cluster client, and expects that number.
const { Cluster } = require("ioredis");

(async () => {
  const client = new Cluster([process.env.SEED], { slotsRefreshTimeout: 60000, redisOptions: { password: process.env.REDIS_TOKEN } });
  for await (const line of require("readline").createInterface({ input: process.stdin })) {
    const [key, want] = line.split(" ");
    const got = [(await client.multi().incr(key).exec())[0][1], await client.get(key)];
    console.log(got.every((n) => String(n) === want) ? "ok" : `INCR and GET returned ${got}`);
  }
  client.disconnect();
})();
