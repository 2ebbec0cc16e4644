// Prints the ports of the healthy instances of `web` after each change, with the npm package `consul`.
// First it uses the calls of a service that reports its own health.
const imported = require("consul");
const Consul = imported.default || imported;

async function main() {
  const [host, port, name] = process.argv.slice(2);
  const consul = new Consul({ host, port: Number(port) });
  await consul.agent.service.register({ name, port: 1, check: { ttl: "60s" } });
  await consul.agent.check.pass(`service:${name}`);
  if ((await consul.agent.service.list())[name].Port !== 1) throw new Error("not registered");
  await consul.agent.service.deregister(name);
  const options = { service: "web", passing: true, wait: "5s" };
  const watch = consul.watch({ method: consul.health.service, options, backoffFactor: 100 });
  watch.on("change", (found) => console.log(JSON.stringify(found.map((i) => i.Service.Port))));
  watch.on("error", (error) => console.error("error", error.message));
}

main();
