// Programs for Node.js that use Redis. Arguments: the name of one, and three ports.
const assert = require("node:assert/strict");
const { once } = require("node:events");
const { createServer } = require("node:http");
const { setTimeout: sleep } = require("node:timers/promises");

const host = "127.0.0.1";
const ports = process.argv.slice(3).map(Number);
const each = (items, work) => Promise.all(items.map((it) => work(it)));
const times = (count, items) => Array(count).fill(items).flat();
const ioredis = (port) => new (require("ioredis"))(port, host).on("error", fail);
const nodeRedis = (port) =>
  require("redis").createClient({ socket: { host, port } }).on("error", fail).connect();

async function listen(server) {
  await once(server.listen(0, host), "listening");
  return `http://${host}:${server.address().port}`;
}

function fail(error) {
  console.error(error);
  process.exit(1);
}

const programs = {
  async "express-session"() {
    // It is only an ES module, and `import` ignores NODE_PATH.
    const folder = `${process.env.NODE_PATH}/connect-redis`;
    const { RedisStore } = await import(`${folder}/${require(`${folder}/package.json`).main}`);
    const [a, b, c] = await each(ports, async (port) => {
      const store = new RedisStore({ client: await nodeRedis(port) });
      const options = { store, secret: "test", resave: false, saveUninitialized: false };
      const app = require("express")().use(require("express-session")(options));
      app.get("/", (req, res) => res.json((req.session.visits = (req.session.visits ?? 0) + 1)));
      app.get("/logout", (req, res) => req.session.destroy((e) => (e ? fail(e) : res.json(0))));
      return listen(createServer(app));
    });
    let cookie = "";
    for (const [url, visits] of [[a, 1], [b, 2], [c, 3], [`${a}/logout`, 0], [b, 1]]) {
      const response = await fetch(url, { headers: { cookie } });
      cookie ||= response.headers.get("set-cookie").split(";")[0];
      assert.equal(await response.json(), visits);
    }
  },

  async keyv() {
    const { createKeyv } = require("@keyv/redis");
    const [a, b, c] = ports.map((it) => createKeyv(`redis://${host}:${it}`, { namespace: "app" }));
    const keys = ["x", "y", "z"];
    await a.setMany(keys.map((key, value) => ({ key, value, ttl: 600_000 })));
    assert.deepEqual(await b.getMany(keys), [0, 1, 2]);
    await c.deleteMany(["x", "y"]);
    assert.deepEqual(await a.hasMany(keys), [false, false, true]);
    await b.clear();
    assert.equal(await c.get("z"), undefined);
  },

  async redlock() {
    const Redlock = require("redlock");
    const turns = [];
    await each(ports, async (port) => {
      const redlock = new Redlock([ioredis(port)], { retryCount: 500, retryDelay: 50 });
      for (const keys of times(2, [["{lock}a"], ["{lock}a", "{lock}b"]])) {
        const lock = await redlock.acquire(keys, 600_000);
        turns.push("in");
        const extended = await lock.extend(900_000);
        await sleep(20);
        turns.push("out");
        await extended.unlock();
      }
    });
    assert.deepEqual(turns, times(12, ["in", "out"]));
  },

  async "rate-limiter-flexible"() {
    const { RateLimiterRedis } = require("rate-limiter-flexible");
    const limiters = ports.map(
      (port) => new RateLimiterRedis({ storeClient: ioredis(port), points: 5, duration: 600 }),
    );
    const passes = (it) =>
      it.consume("ada").then(() => true, (reason) => reason instanceof Error && fail(reason));
    assert.equal((await each(times(10, limiters), passes)).filter(Boolean).length, 5);
    assert.equal((await limiters[0].get("ada")).consumedPoints, 30);
    await limiters[1].delete("ada");
    assert.ok(await passes(limiters[2]));
  },

  async "express-rate-limit"() {
    const urls = await each(ports, (port) => {
      const client = ioredis(port);
      const sendCommand = (...words) => client.call(...words);
      const store = new (require("rate-limit-redis").RedisStore)({ sendCommand });
      const limit = require("express-rate-limit").rateLimit({ store, limit: 5, windowMs: 600_000 });
      return listen(createServer(require("express")().get("/", limit, (_, res) => res.end())));
    });
    const statuses = await each(times(10, urls), async (url) => (await fetch(url)).status);
    assert.deepEqual(statuses.sort(), [...times(5, 200), ...times(25, 429)]);
  },

  async "socket.io"() {
    const sites = await each(ports, async (port) => {
      const [publisher, subscriber, http] = [ioredis(port), ioredis(port), createServer()];
      const { createAdapter } = require("@socket.io/redis-adapter");
      const adapter = createAdapter(publisher, subscriber, { requestsTimeout: 30_000 });
      const server = new (require("socket.io").Server)(http, { adapter });
      await subscriber.ping(); // Its answer follows those to the subscriptions.
      const browser = require("socket.io-client").io(await listen(http));
      const seen = [];
      await once(browser.on("news", (it) => seen.push(it)), "connect");
      return { server, browser, seen };
    });
    const [a, b, c] = sites;
    const ended = each(sites, (it) => once(it.browser, "end"));
    a.server.emit("news", 1);
    a.server.to(c.browser.id).emit("news", 2);
    a.server.emit("news", 3);
    a.server.emit("end");
    await ended;
    assert.deepEqual([a.seen, b.seen, c.seen], [[1, 3], [1, 3], [1, 2, 3]]);
    // The adapter waits for as many servers as PUBSUB NUMSUB counts.
    assert.equal((await b.server.fetchSockets()).length, 3);
  },

  // Prints the error that each client raises.
  async outage() {
    for (const client of [ioredis(ports[0]), await nodeRedis(ports[0])]) {
      await client.incr("visits").catch((error) => console.log(error.message));
    }
  },

  async bullmq() {
    const { Queue, Worker } = require("bullmq");
    const [a, b] = ports.map((port) => ({ connection: { host, port } }));
    await new Queue("jobs", a).on("error", fail).add("double", 21);
    const [, result] = await once(new Worker("jobs", async (job) => 2 * job.data, b), "completed");
    assert.equal(result, 42);
  },
};

setTimeout(fail, 90_000, "the program has not ended");
programs[process.argv[2]]().then(() => process.stdout.write("passed\n", () => process.exit()), fail);
