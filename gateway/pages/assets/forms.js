// Sends the forms of projects to the HTTP API as JSON. `src/fields.rs` writes their fields, and script.js has the basics.
"use strict";

// The value of one input; null if it is empty.
function valueOf(input) {
  const text = input.value.trim();
  switch (input.dataset.type || input.type) {
    case "checkbox": return input.checked;
    case "json": return JSON.parse(text);
    case "words": return text.split(/,?\s+|,$/).filter(Boolean);
    case "owner": return text ? [{ user: text, role: "owner" }] : null;
    case "number": return text ? Number(text) : null;
    case "days": return text ? `${Math.round(text * 86400)}s` : null;
    case "date": return (input.value === input.defaultValue && input.dataset.exact) || text || null;
    case "pairs": return Object.fromEntries(text.split("\n").filter((line) => line.trim()).map((line) => {
      const [name, ...rest] = line.split("=");
      return [name.trim(), rest.join("=").trim()];
    }));
    case "hidden": return input.value;
    default: return text || null;
  }
}

function isEdited(input) {
  if (input.selectedOptions) return !input.selectedOptions[0]?.defaultSelected;
  return input.checked !== input.defaultChecked || input.value !== input.defaultValue;
}

// The inputs, lists and optional objects of a form, or of an entry of one of its lists.
const partsOf = (scope) => [...scope.querySelectorAll(":is(input, select, textarea)[name], [data-list], [data-object]")]
  .filter((part) => part.parentElement.closest("form, [data-item], [data-object]") === scope);
const keyOf = (part) => part.dataset.list || part.dataset.object || part.name;
const itemsOf = (list) => [...list.querySelectorAll(":scope > [data-item]")];

// The object that a form, or an entry of one of its lists, stands for. In a PATCH, null resets a key.
// An input cannot show every value exactly, and the API checks a rule again if it differs from the
// stored one. So a key that the user has not edited keeps its stored value.
function objectOf(scope, keepsNull) {
  const [object, parts, stored] = [{}, partsOf(scope), JSON.parse(scope.dataset.stored || "{}")];
  for (const part of parts) {
    const key = keyOf(part);
    const instead = part.parentElement.parentElement.querySelector(":scope > .choice [data-instead]:checked");
    if (part.dataset.list && instead) object[key] = isEdited(instead) ? instead.dataset.instead : stored[key];
    else if (part.dataset.list) object[key] = itemsOf(part).map((item) => objectOf(item));
    else if (part.dataset.object) object[key] = part.querySelector("input").checked ? objectOf(part) : null;
    else if (key in stored && !parts.some((other) => other.name === key && isEdited(other))) object[key] = stored[key];
    else if (part.dataset.type === "set") object[key] = (object[key] || []).concat(part.checked ? part.value : []);
    else if (part.type !== "radio" || part.checked) object[key] = valueOf(part);
  }
  return Object.fromEntries(Object.entries(object).filter(([, value]) => keepsNull || value !== null));
}

const labelOf = (part) => (part.dataset.type === "set" || part.type === "radio" ? part.closest("fieldset") : part.closest("label") || part)
  .querySelector("legend, span")?.firstChild.textContent;

// Follows a path of the API, such as `retention[0].keepTags[1].patterns`, through a form. Returns the
// last element that it reaches, and the form's words for it. A form for one member lacks `members[3]`.
function follow(form, path) {
  let [place, words] = [form, []];
  for (const [, key, index] of path.matchAll(/(\w+)(?:\[(\d+)\])?/g)) {
    const part = partsOf(place).find((part) => keyOf(part) === key);
    if (!part) continue;
    const item = part.dataset.list && itemsOf(part)[index];
    place = item || part;
    words.push(item ? `${part.dataset.noun} ${Number(index) + 1}` : part.dataset.noun || `“${labelOf(part) || key}”`);
  }
  return { place, words: words.join(", ") };
}

// Shows a refusal of the API with the labels of the form in place of keys, and marks the fields that it names.
function showRefusal(form, text) {
  for (const marked of form.querySelectorAll("[aria-invalid]")) marked.ariaInvalid = null;
  const lines = text.split(/; (?=[a-z][\w.[\]]*: )/).map((line) => {
    const [, path = "", message = line] = line.match(/^([a-z][\w.[\]]*): (.*)$/s) || [];
    const { place, words } = follow(form, path);
    if (place !== form) place.ariaInvalid = "true";
    const worded = message.replace(/`([a-z]+[A-Z]\w*)`/g, (whole, key) => {
      const input = form.querySelector(`label [name="${key}"]`);
      return input ? `“${labelOf(input)}”` : whole;
    });
    return words ? `${words}: ${worded}` : worded;
  });
  showError(form, lines.join("\n"));
}

let toastTimer;
function toast(text) {
  const place = document.querySelector(".toast");
  place.textContent = text;
  clearTimeout(toastTimer);
  toastTimer = setTimeout(() => { place.textContent = ""; }, 4000);
}

const parsed = async (response) => new DOMParser().parseFromString(await response.text(), "text/html");
// A field with the name "id" hides the form's property.
const idOf = (element) => element.getAttribute("id");

// Shows the page as it is after a form was sent. What the user has typed into other forms stays.
async function refresh(sent, opens) {
  const response = await ask("GET", location.href);
  if (response.redirected) return location.reload();
  // An error page has no place for a new secret. After a 404, the user has left the project.
  if (!response.ok && response.status !== 404) throw new Error(`status ${response.status}`);
  const main = (await parsed(response)).querySelector("main");
  const edited = [...all("form[data-changed]")].filter((form) => form !== sent);
  const opened = [...all("details[open][id]")].map(idOf).concat(opens || []);
  document.querySelector("main").replaceChildren(...main.childNodes);
  for (const form of edited) {
    const fresh = document.getElementById(idOf(form));
    if (!fresh) continue;
    // Only this user has changed the record, so the form does not replace a change that it has not shown.
    const { api, revision } = sent.dataset;
    if (revision && form.dataset.api === api && form.dataset.revision === revision) form.dataset.revision = fresh.dataset.revision;
    fresh.replaceWith(form);
    form.closest("details")?.setAttribute("open", "");
  }
  for (const id of opened) document.getElementById(id)?.setAttribute("open", "");
  showButtons(document);
}

function showSecret({ login, secret }) {
  const place = document.getElementById("secret");
  const texts = { login, secret, command: `echo ${secret} | ${place.dataset.loginCommand} -u ${login} --password-stdin` };
  for (const part of place.querySelectorAll("[data-shows]")) {
    const button = part.querySelector("button");
    part.querySelector("code").textContent = button.dataset.copy = texts[part.dataset.shows];
    button.textContent = "Copy";
  }
  place.hidden = false;
  place.focus();
}

const withoutKey = (warning) => warning.replace(/^[\w.[\]]+: /, "");

// Only the response to a change says that a new member's name may be misspelled. The page has the other warnings itself.
function showMemberHints(warnings) {
  const shown = document.querySelector("main").textContent;
  for (const hint of warnings.filter((text) => text.startsWith("members: ")).map(withoutKey)) {
    if (shown.includes(hint.replaceAll("`", "").slice(1))) continue;
    const notice = Object.assign(document.createElement("div"), { className: "notice doubtful warning", role: "status" });
    notice.appendChild(document.createElement("p")).append(...withCode(hint));
    document.querySelector(".wide:has(.members)")?.before(notice);
  }
}

async function send(form, button) {
  const { method, api, revision, done, next } = form.dataset;
  const flags = [...form.querySelectorAll("[data-query]:checked")].map((box) => `${box.dataset.query}=true`);
  const object = objectOf(form, method === "PATCH");
  const headers = { "Content-Type": "application/json", ...(revision && { "If-Match": `"${revision}"` }) };
  const response = await change(method, flags.length ? `${api}?${flags.join("&")}` : api, headers, method === "DELETE" ? undefined : JSON.stringify(object));
  if (response.status === 412) return showError(form, "Someone else has changed this since you opened the page. Reload it, then make your change again.");
  if (!response.ok) return showRefusal(form, await reason(response));
  const result = await response.json().catch(() => ({}));
  delete form.dataset.changed;
  const warnings = result.warnings || [];
  if (next) {
    if (warnings.length) alert(warnings.map((text) => withoutKey(text).replaceAll("`", "")).join("\n"));
    return location.assign(next.replace("{name}", encodeURIComponent(object.name)));
  }
  // A new secret must be shown, whatever happens to this request.
  const isCurrent = await refresh(form, button?.dataset.opens).then(() => true, () => false);
  if (result.login && result.secret) showSecret(result);
  if (api.endsWith("/members")) showMemberHints(warnings);
  const text = result.outcome ? `Test ${result.outcome}: ${result.response}` : done;
  toast(isCurrent ? text : `${text}. Reload the page to see it`);
}

document.addEventListener("submit", async (event) => {
  const form = event.target;
  if (!form.dataset.api) return;
  event.preventDefault();
  if (form.ariaBusy || (form.dataset.confirm && !confirm(form.dataset.confirm))) return;
  if ("previews" in form.dataset && !event.submitter?.closest("#question")) return previewAndAsk(form);
  if ("previews" in form.dataset) document.getElementById("question").hidden = true;
  form.ariaBusy = "true";
  showRefusal(form, "");
  await send(form, event.submitter).catch(() => showError(form, "The registry did not respond. Reload the page to see whether the change was made."));
  form.ariaBusy = null;
});

// Shows what the retention policies in a form would remove, or else those that are saved.
// Returns false if the registry refuses the policies, or if the user has changed them meanwhile.
async function preview(form, after = "") {
  const place = document.getElementById("preview");
  const policies = () => form ? JSON.stringify(objectOf(form).retention) : "";
  const query = new URLSearchParams({ after, policies: policies() });
  place.textContent = "Computing the preview…";
  const response = await ask("GET", `${place.dataset.from}?${query}`).catch(() => undefined);
  const text = await response?.text().catch(() => "");
  if (policies() !== query.get("policies")) return false;
  const part = response?.ok && new DOMParser().parseFromString(text, "text/html").querySelector(".preview");
  const isRefused = Boolean(form) && response?.status === 400;
  place.replaceChildren(part || (isRefused ? "" : response?.status === 403 ? "You do not have permission to see a preview." : "The preview failed. Try again."));
  if (form) showRefusal(form, isRefused ? text : "");
  return !isRefused;
}

// Also asks without a preview: an outage must not keep anybody from correcting a policy.
async function previewAndAsk(form) {
  const question = document.getElementById("question");
  form.ariaBusy = "true";
  question.hidden = !await preview(form);
  form.ariaBusy = null;
  question.focus();
}

function noteChange(form) {
  if (!form?.dataset.api) return;
  form.dataset.changed = "";
  if (!("previews" in form.dataset)) return;
  // A preview of other rules would mislead.
  document.getElementById("preview").replaceChildren();
  document.getElementById("question").hidden = true;
}

// Adds an entry to a list. Where the first match applies, it goes before the entry for everything, which would hide it.
function addItem(list) {
  const template = list.querySelector(":scope > template");
  const { firstMatch } = list.dataset;
  const matchesAll = (patterns) => !patterns.length || patterns.some((pattern) => /^(\*\*|\^?\.[*+]\$?|[.^$]?)$/.test(pattern));
  const next = (firstMatch && itemsOf(list).find((item) => matchesAll(objectOf(item)[firstMatch]))) || template;
  next.before(template.content.cloneNode(true));
  next.previousElementSibling.querySelector("input, select").focus();
}

document.addEventListener("input", ({ target }) => {
  if ("renames" in target.dataset) target.form.querySelector("[data-renamed]").name = target.value;
  noteChange(target.form);
});

document.addEventListener("click", ({ target }) => {
  const button = target.closest("button");
  if (!button) return;
  const { form, dataset: data } = button;
  const item = button.closest("[data-item]");
  if ("preview" in data) return preview(document.querySelector("form[data-previews]"), data.preview);
  if ("cancel" in data) button.closest("#question").hidden = true;
  if (data.add) addItem(button.closest("[data-list]"));
  else if ("remove" in data) item.remove();
  else if ("raise" in data) item.previousElementSibling?.before(item);
  else return;
  noteChange(form);
});
