// Increments counters with node-redis in cluster mode, and prints a line after each round.
// It ends at the first error or wrong count. Arguments: the package and a port.
const assert = require("node:assert/strict");
const { setTimeout: sleep } = require("node:timers/promises");

const [library, port] = process.argv.slice(2);
const { createCluster } = require(library);

async function main() {
  const client = createCluster({ rootNodes: [{ url: `redis://127.0.0.1:${port}` }] });
  await client.on("error", fail).connect();
  for (let round = 1; ; round++) {
    const counts = Array.from({ length: 30 }, (_, n) => client.incr(`${library}:${n}`));
    assert.deepEqual(new Set(await Promise.all(counts)), new Set([round]));
    console.log(`${new Set(client.masters.map((it) => it.port)).size} primaries`);
    await sleep(50);
  }
}

function fail(error) {
  console.error(error);
  process.exit(1);
}

main().catch(fail);
