// Polling, "Select all" and the choice of a theme. Everything else works without this script.
"use strict";
const root = document.documentElement;
const pollSwitch = document.getElementById("live");
const CONTROLS = "a, button, input, select, summary";

// A page must not change under somebody who types, selects text or jobs, or presses a button.
function isBusy() {
  return document.querySelector("main :is(input:not([type=checkbox]), select):focus, main :active, main input:checked, form[data-edited]:not(#selection)")
    || !getSelection().isCollapsed;
}

function targetOf(control) {
  return control.getAttribute("href") ?? control.getAttribute("formaction") ?? (control.name || control.textContent);
}

// If the focused control is gone, a link before it takes the focus. A button could act on another job.
function successorOf(focused, before, after) {
  const alike = (controls) => controls.filter((control) => targetOf(control) === targetOf(focused));
  const same = alike(after)[alike(before).indexOf(focused)] ?? alike(after).at(-1);
  return same ?? after.slice(0, before.indexOf(focused) + 1).findLast((control) => control.matches("a"));
}

function replace(old, fresh) {
  if (old.isEqualNode(fresh)) return;
  const focused = document.activeElement;
  const [before, after] = [old, fresh].map((part) => [...part.querySelectorAll(CONTROLS)]);
  old.replaceWith(fresh);
  if (before.includes(focused)) successorOf(focused, before, after)?.focus({ preventScroll: true });
}

async function poll() {
  if (pollSwitch.checked && !document.hidden && !isBusy()) {
    try {
      const reply = await fetch(location.href, { redirect: "error", signal: AbortSignal.timeout(30000) });
      if (!reply.ok) throw new Error(`status ${reply.status}`);
      const page = new DOMParser().parseFromString(await reply.text(), "text/html");
      for (const part of isBusy() ? [] : ["main", "nav", "#clock"]) {
        replace(document.querySelector(part), page.querySelector(part));
      }
    } catch (error) {
      Object.assign(document.getElementById("clock"), { className: "hot", textContent: `Not up to date: ${error.message}` });
    }
  }
  setTimeout(poll, 5000);
}

// What was just done is said once, and is no part of an address to pass on.
const address = new URL(location.href);
for (const name of ["done", "count"]) address.searchParams.delete(name);
history.replaceState(null, "", address);

for (const control of document.querySelectorAll(".foot [hidden]")) control.hidden = false;
document.addEventListener("input", (event) => event.target.form?.setAttribute("data-edited", ""));
document.addEventListener("click", (event) => {
  if (event.target.id !== "select-all") return;
  const boxes = [...document.querySelectorAll("[form=selection]")];
  const checked = !boxes.every((box) => box.checked);
  for (const box of boxes) box.checked = checked;
});
if (pollSwitch) {
  // The choice lasts for this tab only, so that tomorrow's visit does not begin with a stale page.
  pollSwitch.checked = sessionStorage.getItem("bunqueue-live") !== "false";
  pollSwitch.addEventListener("change", () => sessionStorage.setItem("bunqueue-live", pollSwitch.checked));
  setTimeout(poll, 5000);
}

document.getElementById("theme").addEventListener("click", () => {
  const isDark = root.dataset.theme ? root.dataset.theme === "dark" : matchMedia("(prefers-color-scheme: dark)").matches;
  root.dataset.theme = isDark ? "light" : "dark";
  localStorage.setItem("bunqueue-theme", root.dataset.theme);
});
root.dataset.theme = localStorage.getItem("bunqueue-theme") ?? "";
