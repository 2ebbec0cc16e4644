// Commands for what a user may want to do next in a cluster that has no problem.

import { hasToken, path, usePoll } from "../agent.js";
import { command, quoted } from "../command.js";
import { Card, Text, html } from "../parts.js";

export function Next({ cluster }) {
  const options = { once: true, version: JSON.stringify(cluster.services) };
  const service = usePoll(path("tidings/services", { limit: 1 }), options).data?.[0];
  const row = ([text, line]) => html`<li key=${text}><${Text} of=${text} /><code class="command">${line}</code></li>`;
  return html`<${Card} title="Try next" wide>
    <ul id="steps">${steps(cluster, service).filter(Boolean).slice(0, 3).map(row)}</ul>
  <//>`;
}

function steps({ members, services, addr }, service) {
  const trust = location.protocol === "https:" ? ' --cacert "$TIDINGS_CACERT"' : "";
  const curl = `curl${trust}${hasToken() ? ` -H "Authorization: Bearer $TIDINGS_TOKEN"` : ""}`;
  const url = (route) => quoted(new URL(path(route), location.href).href);
  const isAlone = members.alive + members.suspect + members.failed === 1;
  return [
    isAlone && /^(127\.|\[::1\])/.test(addr) && ["Start a second agent on this host:",
      `tidings agent --name n2 --bind 127.0.0.1:0 --http 127.0.0.1:0 --join ${quoted(addr)}`],
    !services.total && ["Register a service:", command("service register", ["web"], { port: "8080", tcp: "localhost:8080" })],
    service?.passing && [`Find the healthy instances of ${service.name} from any member:`,
      `${curl} ${url(`health/service/${encodeURIComponent(service.name)}?passing`)}`],
    ["Share a value with all members:", command("kv put", ["greeting", "hello"])],
    ["Watch every change as it arrives:", command("monitor")],
  ];
}
