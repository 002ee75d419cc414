// Adds what a page cannot do without a script: buttons that copy or change something, and suggestions while one types.
"use strict";

const own = { "X-ZOT-API-CLIENT": "zot-ui" };
const ask = (method, path, headers = {}, body) => fetch(path, { method, headers: { ...own, ...headers }, body });
const all = (selector) => document.querySelectorAll(selector);
const pageOf = (repository) => `/image/${encodeURIComponent(repository)}`;

// Changes something. Someone whose session has ended logs in first, and comes back.
async function change(method, path, headers, body) {
  const response = await ask(method, path, headers, body);
  if (response.status !== 401) return response;
  location.href = `/login?ended=on&back=${encodeURIComponent(location.pathname + location.search)}`;
  return new Promise(() => {});
}

// Shows why something failed: the registry's own reason if it gives one.
async function reason(response) {
  const body = await response.json().catch(() => ({}));
  const error = (body.errors || [])[0] || {};
  return (error.detail && error.detail.reason) || error.message || `The registry responded with ${response.status}.`;
}

// Messages have names and values between backticks.
const withCode = (text) => text.replace(/^[a-z]/gm, (letter) => letter.toUpperCase()).split("`").map((part, number) => number % 2 ? Object.assign(document.createElement("code"), { textContent: part }) : part);

function showError(form, text) {
  const place = form.querySelector("[role=alert]");
  place.replaceChildren(...withCode(text));
  place.hidden = !text;
}

// Browsers offer the clipboard API only to HTTPS pages. On others, an older command copies a selected text.
async function copy(text) {
  if (navigator.clipboard) return navigator.clipboard.writeText(text);
  const field = document.createElement("textarea");
  field.value = text;
  document.body.append(field);
  field.select();
  document.execCommand("copy");
  field.remove();
}

function showButtons(part) {
  for (const button of part.querySelectorAll("button[hidden], .every")) button.hidden = false;
}
showButtons(document);

// Loads the page again when the search knows of a change, which takes a moment.
const reloadSoon = () => setTimeout(() => location.reload(), 1000);

// Deletes tags, then shows their repository with a button that restores them.
async function deleteTags(repository, tags) {
  if (!confirm(`Delete ${tags.length === 1 ? `${repository}:${tags[0]}` : `${tags.length} tags of ${repository}: ${tags.join(", ")}`}?`)) return;
  const deleted = [];
  for (const tag of tags) {
    let response = await change("DELETE", `/v2/${repository}/manifests/${tag}`);
    const workloads = Number((await response.clone().json().catch(() => ({}))).errors?.[0]?.detail?.workloads);
    if (workloads) {
      if (!confirm(`${repository}:${tag} is in use by ${workloads} ${workloads === 1 ? "workload" : "workloads"}, which could no longer pull it. Delete it anyway?`)) continue;
      response = await change("DELETE", `/zot/api/v1/in-use/images?image=${repository}:${tag}`);
    }
    if (response.ok) deleted.push(tag);
    else alert(`${tag}: ${await reason(response)}`);
  }
  if (deleted.length) location.href = `${pageOf(repository)}?${deleted.map((tag) => `deleted=${encodeURIComponent(tag)}`).join("&")}`;
}

// Points tags to earlier images again. `values` has each tag with its digest.
// An undo leaves a tag alone that someone has pushed since.
async function restoreTags(repository, values, isUndo) {
  for (let at = 0; at < values.length; at += 2) {
    const response = await change("PUT", `/v2/${repository}/_zot/restored/${values[at]}?digest=${values[at + 1]}`, isUndo ? { "If-None-Match": "*" } : {});
    if (!response.ok) alert(`${values[at]}: ${await reason(response)}`);
  }
  setTimeout(() => { location.href = pageOf(repository); }, 1000);
}

document.addEventListener("click", async (event) => {
  const button = event.target.closest("button");
  if (!button) return;
  const data = button.dataset;
  if ("copy" in data) {
    await copy(data.copy);
    button.textContent = "Copied";
  } else if (data.deleteTags) {
    await deleteTags(data.repository, [data.deleteTags]);
  } else if ("deleteSelected" in data) {
    await deleteTags(button.form.dataset.repository, selectedTags(button.form));
  } else if (data.restore) {
    button.disabled = true;
    await restoreTags(data.repository, data.restore.split(" "), "undo" in data);
  } else if (data.delete) {
    if (!confirm(`Delete ${data.name}?`)) return;
    const response = await change("DELETE", data.delete);
    if (!response.ok) return alert(await reason(response));
    button.closest("tr")?.remove();
    reloadSoon();
  } else if (data.accept) {
    if (!confirm(`Accept the new image of ${data.name} now?`)) return;
    const response = await change("PUT", data.accept);
    if (response.ok) button.closest("tr").remove();
    else alert(await reason(response));
  } else if (data.preference) {
    const response = await change("PUT", `/v2/_zot/ext/userprefs?action=${data.preference}&repo=${encodeURIComponent(data.repository)}`);
    if (response.ok) location.reload();
    else alert(await reason(response));
  } else if ("logout" in data) {
    const response = await ask("POST", data.logout ? "/zot/auth/logout?everywhere=true" : "/zot/auth/logout");
    const { endSessionUrl } = await response.json().catch(() => ({}));
    location.href = endSessionUrl || "/home";
  }
});

const selectedTags = (form) => [...form.querySelectorAll("[name=tag]:checked")].flatMap((box) => box.dataset.tags.split(" ").filter(Boolean));

// Says what the buttons below a table of tags will do.
for (const form of all("form.selection")) {
  const boxes = [...form.querySelectorAll("[name=tag]")];
  const every = form.querySelector("[data-select-all]");
  every.addEventListener("change", () => boxes.forEach((box) => { box.checked = every.checked; }));
  const show = () => {
    every.checked = boxes.every((box) => box.checked);
    every.indeterminate = !every.checked && boxes.some((box) => box.checked);
    const count = selectedTags(form).length;
    const remove = form.querySelector("[data-delete-selected]");
    remove.textContent = `Delete ${count} ${count === 1 ? "tag" : "tags"}`;
    remove.disabled = !count;
    form.querySelector("[name=compare]").disabled = form.querySelectorAll("[name=tag]:checked").length > 2;
  };
  form.addEventListener("change", show);
  show();
}

// A long list of links is one stop of the Tab key. The arrow keys move within it.
for (const list of all("[data-arrows]")) {
  const links = [...list.querySelectorAll("a")];
  links.forEach((link, number) => { link.tabIndex = number ? -1 : 0; });
  list.addEventListener("keydown", (event) => {
    const step = { ArrowDown: 1, ArrowRight: 1, ArrowUp: -1, ArrowLeft: -1 }[event.key];
    const next = step && links[links.indexOf(document.activeElement) + step];
    if (!next) return;
    event.preventDefault();
    document.activeElement.tabIndex = -1;
    next.tabIndex = 0;
    next.focus();
  });
}

// Keeps a part of the page up to date while someone looks at it.
for (const part of all("[data-live]")) {
  setInterval(async () => {
    if (document.hidden) return;
    const response = await ask("GET", location.href).catch(() => undefined);
    if (!response || !response.ok) return;
    const page = new DOMParser().parseFromString(await response.text(), "text/html");
    const now = page.querySelector("[data-live]");
    if (now) part.replaceChildren(...now.childNodes);
    showButtons(part);
  }, part.dataset.live * 1000);
}

// Says why this browser has no session, although the registry accepted the name and the password.
function whyNoSession(form) {
  if (form.password.value.startsWith("zak_")) {
    return "This is an API key, which is for tools such as docker. Log in here the way you did when you created it.";
  }
  if ("https" in form.dataset && location.protocol === "http:") {
    return "This page came over plain HTTP, where your browser does not keep the login. Open this registry with https://. "
      + "If it has no such address, an administrator must turn off http.auth.secureSession.";
  }
  if (!navigator.cookieEnabled) return "Your browser blocks cookies, which a login needs. Allow them for this registry.";
  return "Your password is right, but no session started, probably because the registry's session store does not respond. "
    + "Try again in a few seconds. If it still fails, an administrator finds the reason in the registry's log.";
}

for (const form of all("form[data-login]")) {
  form.addEventListener("submit", async (event) => {
    event.preventDefault();
    const bytes = new TextEncoder().encode(`${form.user.value}:${form.password.value}`);
    const credentials = btoa(String.fromCharCode(...bytes));
    const response = await ask("GET", "/v2/", { Authorization: `Basic ${credentials}` });
    if (!response.ok) return showError(form, response.status === 401 ? "The user name or password is wrong." : await reason(response));
    // Without a session, the next page would only lead back to this one.
    const { status } = await ask("GET", "/zot/auth/sessions");
    if (status === 401 || status === 503) showError(form, whyNoSession(form));
    else location.href = form.dataset.back;
  });
}

for (const form of all("form[data-key]")) {
  form.addEventListener("submit", async (event) => {
    event.preventDefault();
    const patterns = form.repositories.value.split(/\s+/).filter(Boolean);
    const actions = form.access.value;
    const scopes = actions ? (patterns.length ? patterns : ["**"]).map((pattern) => `${pattern}:${actions}`) : patterns;
    const expirationDate = form.days.value ? new Date(Date.now() + form.days.value * 86400000).toISOString() : "";
    const [publicKey, signature] = [form.publicKey, form.signature].map((field) => field.value.trim() || undefined);
    const response = await ask("POST", "/zot/auth/apikey", { "Content-Type": "application/json" }, JSON.stringify({ label: form.label.value, scopes, expirationDate, publicKey, signature }));
    if (!response.ok) return showError(form, await reason(response));
    showError(form, "");
    const { apiKey } = await response.json();
    if (!apiKey) return location.reload();
    const shown = form.querySelector(".secret");
    const texts = [apiKey, `echo ${apiKey} | ${form.dataset.loginCommand} --password-stdin`];
    shown.querySelectorAll(".command").forEach((command, number) => {
      const button = command.querySelector("button");
      command.querySelector("code").textContent = button.dataset.copy = texts[number];
      button.textContent = "Copy";
    });
    shown.hidden = false;
  });
}

// What precedes a key in its text is its name.
for (const form of all("form[data-trust]")) {
  form.addEventListener("submit", async (event) => {
    event.preventDefault();
    const response = await change("POST", "/v2/_zot/ext/cosign", {}, `${form.elements.name.value.trim()}\n${form.elements.key.value.trim()}\n`);
    if (response.ok) location.reload();
    else showError(form, await reason(response));
  });
}

for (const input of all("input[data-suggest]")) {
  let last = 0;
  input.addEventListener("input", async () => {
    const text = input.value.trim();
    const turn = ++last;
    // Waits for a pause in the typing.
    await new Promise((resolve) => setTimeout(resolve, 150));
    if (text.length < 2 || turn !== last) return;
    const query = "query q($text: String!) {GlobalSearch(query: $text, requestedPage: {limit: 8}) {Repos {Name} Images {RepoName Tag}}}";
    const response = await ask("POST", "/v2/_zot/ext/search", { "Content-Type": "application/json" }, JSON.stringify({ query, variables: { text } }));
    const { data } = await response.json().catch(() => ({}));
    if (turn !== last || !data) return;
    const names = data.GlobalSearch.Repos.map((found) => found.Name).concat(data.GlobalSearch.Images.map((found) => `${found.RepoName}:${found.Tag}`));
    document.getElementById("suggestions").replaceChildren(...names.map((name) => new Option(name, name)));
  });
}
