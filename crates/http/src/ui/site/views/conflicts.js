// Writes that lost against a concurrent write, with the values that were lost.

import { path, usePoll } from "../agent.js";
import { Command, command } from "../command.js";
import {
  Answer, Card, MemberLink, Output, PAGE, Page, Row, Search, Title, Toolbar, html, offsetOf,
} from "../parts.js";
import { link } from "../route.js";
import { ago, asText, fromBase64, size } from "../text.js";
import { excerpt } from "../value.js";
import { keyLink } from "./keys.js";

export function Conflicts({ cluster, parameters, search }) {
  return html`
    <${Toolbar}>
      <${Title}><a href=${link("keys")}>Keys</a> / Conflicts<//>
      <${Search} label="Search conflicts" value=${search} />
    <//>
    <${ConflictList} search=${search} offset=${offsetOf(parameters)} now=${cluster.now_ms} />`;
}

// With `keyspace` and `name`, it shows the latest conflicts of that key.
export function ConflictList({ keyspace, name, search, offset, now }) {
  const found = usePoll(path("tidings/conflicts", { keyspace, key: name, search: search || null, limit: PAGE, offset }));
  const show = (conflicts) => html`<${Page} of=${conflicts} offset=${offset} total=${found.total}
    row=${(it) => row(it, now)} search=${search}
    none="This agent knows of no write that has lost against a concurrent one. The agent that took such a write lists it." />`;
  return html`<${Card} title="Conflicts" total=${found.total} wide>
    <${Answer} of=${found} show=${show} />
    <${Command} line=${command("kv conflicts", [], { search: search || (name && asText(name)) || null })} />
  <//>`;
}

function row({ keyspace, key, KeyB64, kept, kept_is_delete, discarded, value, value_bytes }, now) {
  const name = key ?? new TextDecoder().decode(fromBase64(KeyB64));
  const by = (write) => (write.name ? html`<${MemberLink} name=${write.name} />` : "a former or hidden member");
  const winner = kept_is_delete == null ? "a change" : kept_is_delete ? "a delete" : "a write";
  const lost = value === null ? null : fromBase64(value);
  return html`<${Row} key=${[discarded.writer, discarded.seq].join()}
      name=${keyspace === "kv" ? name : `${keyspace}: ${name}`} href=${keyLink(keyspace, name, KeyB64)}
      state=${html`<span class="when">${ago(discarded.at_ms, now)}</span>`}>
    <span class="line">
      A ${lost ? "write" : "delete"} by ${by(discarded)} lost against ${kept ? html`${winner} by ${by(kept)}` : "a delete"}.
      ${lost && ` The lost value had ${size(value_bytes)}${lost.length < value_bytes ? ", and began with" : ""}:`}
    </span>
    ${lost && html`<${Output} of=${excerpt(lost).text} />`}
  <//>`;
}
