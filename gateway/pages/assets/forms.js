// Sends the forms of projects to the HTTP API as JSON. `src/fields.rs` writes their fields, and script.js has the basics.
"use strict";

// The value of one input; null if it is empty.
function valueOf(input) {
  const text = input.value.trim();
  switch (input.dataset.type || input.type) {
    case "checkbox": return input.checked;
    case "flag": return text === "true";
    case "words": return text.split(/\s+/).filter(Boolean);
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

// The object that a form, or an entry of one of its lists, stands for. In a PATCH, null resets a key.
function objectOf(scope, keepsNull) {
  const object = {};
  for (const part of scope.querySelectorAll(":is(input, select, textarea)[name], [data-list], [data-object]")) {
    if (part.parentElement.closest("form, [data-item], [data-object]") !== scope) continue;
    const { list, object: key, type } = part.dataset;
    if (list) object[list] = [...part.querySelectorAll(":scope > [data-item]")].map((item) => objectOf(item));
    else if (key) object[key] = part.querySelector("input").checked ? objectOf(part) : null;
    else if (type === "set") object[part.name] = (object[part.name] || []).concat(part.checked ? part.value : []);
    else if (part.type !== "radio" || part.checked) object[part.name] = valueOf(part);
  }
  return Object.fromEntries(Object.entries(object).filter(([, value]) => keepsNull || value !== null));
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

async function send(form, button) {
  const { method, api, revision, done, next } = form.dataset;
  const flags = [...form.querySelectorAll("[data-query]:checked")].map((box) => `${box.dataset.query}=true`);
  const object = objectOf(form, method === "PATCH");
  const headers = { "Content-Type": "application/json", ...(revision && { "If-Match": `"${revision}"` }) };
  const response = await change(method, flags.length ? `${api}?${flags.join("&")}` : api, headers, method === "DELETE" ? undefined : JSON.stringify(object));
  if (response.status === 412) return showError(form, "Someone else has changed this since you opened the page. Reload it, then make your change again.");
  if (!response.ok) return showError(form, await reason(response));
  const result = await response.json().catch(() => ({}));
  delete form.dataset.changed;
  if (next) return location.assign(next.replace("{name}", encodeURIComponent(object.name)));
  // A new secret must be shown, whatever happens to this request.
  const isCurrent = await refresh(form, button?.dataset.opens).then(() => true, () => false);
  if (result.login && result.secret) showSecret(result);
  const text = result.outcome ? `Test ${result.outcome}: ${result.response}` : done;
  toast(isCurrent ? text : `${text}. Reload the page to see it`);
}

document.addEventListener("submit", async (event) => {
  const form = event.target;
  if (!form.dataset.api) return;
  event.preventDefault();
  if (form.ariaBusy || (form.dataset.confirm && !confirm(form.dataset.confirm))) return;
  form.ariaBusy = "true";
  showError(form, "");
  await send(form, event.submitter).catch(() => showError(form, "The registry did not respond. Reload the page to see whether the change was made."));
  form.ariaBusy = null;
});

// Shows what the retention policies in the form would remove, or else those that are saved.
async function preview(after) {
  const button = document.querySelector("[data-preview]");
  const place = document.getElementById("preview");
  const query = new URLSearchParams({ after, policies: button.form ? JSON.stringify(objectOf(button.form).retention) : "" });
  place.textContent = "Computing the preview…";
  const response = await ask("GET", `${button.dataset.preview}?${query}`).catch(() => undefined);
  const part = response?.ok && (await parsed(response)).querySelector(".preview");
  place.replaceChildren(part || "");
  const problem = part ? "" : response?.status === 400 ? await response.text() : "The preview failed. Try again.";
  if (button.form) showError(button.form, problem);
  else if (problem) place.textContent = problem;
}

function noteChange(form) {
  if (!form?.dataset.api) return;
  form.dataset.changed = "";
  // A preview of other rules would mislead.
  if (form.querySelector("[data-preview]")) document.getElementById("preview").replaceChildren();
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
  if (data.preview || data.previewAfter) return preview(data.previewAfter || "");
  if (data.add) {
    const template = button.closest("[data-list]").querySelector(":scope > template");
    template.before(template.content.cloneNode(true));
    template.previousElementSibling.querySelector("input, select").focus();
  } else if ("remove" in data) item.remove();
  else if ("raise" in data) item.previousElementSibling?.before(item);
  else return;
  noteChange(form);
});
