// Libraries for Node.js. Arguments: the name of one, a key prefix, and two ports.
const assert = require("node:assert/strict");
const { once } = require("node:events");
const { setTimeout: sleep } = require("node:timers/promises");

const [name, prefix, ...ports] = process.argv.slice(2);
const servers = ports.map((port) => ({ host: "127.0.0.1", port: Number(port) }));
const clients = servers.map((server) => new (require("ioredis"))(server));

async function fiveOfTwenty(statusAt) {
  const statuses = await Promise.all(Array.from({ length: 20 }, (_, n) => statusAt(n % 2)));
  assert.deepEqual(statuses.sort(), [...Array(5).fill(200), ...Array(15).fill(429)]);
}

const libraries = {
  async "fastify-rate-limit"() {
    const apps = clients.map(() => require("fastify")());
    for (const [place, app] of apps.entries()) {
      await app.register(require("@fastify/rate-limit"), { max: 5, redis: clients[place] });
      app.get("/", async () => "ok");
    }
    await fiveOfTwenty(async (place) => (await apps[place].inject("/")).statusCode);
  },

  async "graphql-subscriptions"() {
    const { RedisPubSub } = require("graphql-redis-subscriptions");
    const pubsub = new RedisPubSub({ publisher: clients[0], subscriber: clients[1] });
    const received = new Promise((resolve) => pubsub.subscribe("news", resolve).then(() => pubsub.publish("news", 7)));
    assert.equal(await received, 7);
  },

  async unstorage() {
    const { createStorage } = await import(require.resolve("unstorage"));
    const [a, b] = servers.map((server) => createStorage({ driver: require("unstorage/drivers/redis")(server) }));
    await a.setItem("x", 1, { ttl: 600 });
    assert.deepEqual([await b.getItem("x"), await b.getKeys()], [1, ["x"]]);
    await b.clear();
    assert.equal(await a.hasItem("x"), false);
  },

  async "koa-ratelimit"() {
    const urls = [];
    for (const db of clients) {
      const app = new (require("koa"))().use(require("koa-ratelimit")({ driver: "redis", db, max: 5 }));
      const server = app.use((context) => (context.body = "ok")).listen(0, "127.0.0.1");
      await once(server, "listening");
      urls.push(`http://127.0.0.1:${server.address().port}`);
    }
    await fiveOfTwenty(async (place) => (await fetch(urls[place])).status);
  },

  async "redis-semaphore"() {
    const { Semaphore, Mutex } = require("redis-semaphore");
    const options = { acquireAttemptsLimit: 1, lockTimeout: 600_000 };
    await fiveOfTwenty(async (place) => ((await new Semaphore(clients[place], "jobs", 5, options).tryAcquire()) ? 200 : 429));

    for (const make of [(client) => new Semaphore(client, "one", 1, options), (client) => new Mutex(client, "one", options)]) {
      const [a, b] = clients.map(make);
      assert.deepEqual([await a.tryAcquire(), await b.tryAcquire()], [true, false]);
      await a.release();
      assert.ok(await b.tryAcquire());
    }
  },

  async bottleneck() {
    const options = { id: `${prefix}jobs`, datastore: "ioredis", maxConcurrent: 2 };
    const limiters = servers.map((clientOptions) => new (require("bottleneck"))({ ...options, clientOptions }));
    let running = 0;
    const job = async () => {
      assert.ok(++running <= 2);
      await sleep(100);
      running--;
    };
    await Promise.all(Array.from({ length: 10 }, (_, n) => limiters[n % 2].schedule(job)));
  },

  async rsmq() {
    const [a, b] = servers.map((server) => new (require("rsmq"))({ ...server, ns: `${prefix}rsmq` }));
    const qname = "jobs";
    await a.createQueueAsync({ qname });
    const id = await a.sendMessageAsync({ qname, message: "hello" });
    assert.equal((await b.receiveMessageAsync({ qname })).message, "hello");
    assert.deepEqual(await a.receiveMessageAsync({ qname }), {});
    assert.equal(await b.deleteMessageAsync({ qname, id }), 1);
  },

  async "client-side-cache"() {
    const client = await require("redis").createClient({ socket: servers[1], RESP: 3, clientSideCache: {} }).connect();
    assert.equal(await client.get("x"), null);
  },
};

libraries[name]().then(() => process.stdout.write("passed\n", () => process.exit()));
