// Sends pipelines that increment a key without a quorum, and then one with a quorum.
const assert = require("node:assert/strict");

const [library, port, calls, lost, kept] = process.argv.slice(2);

async function main() {
  const [Redis, url] = [require(library), `redis://127.0.0.1:${port}`];
  const client = library === "ioredis" ? new Redis(url) : await Redis.createClient({ url }).connect();
  for (let call = 0; call < calls; call++) {
    if (library === "ioredis") assert.ok((await client.pipeline().incr(lost).incr(kept).exec())[0][0]);
    else await assert.rejects(client.multi().incr(lost).incr(kept).execAsPipeline());
  }
  await client.quit();
}

main();
