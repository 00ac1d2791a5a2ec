/** The dialog of every change to the cluster: a form, an optional preview, and the confirmation. */

/** @import { Problem } from "../core/api.js" */
/** @import { Content } from "../core/dom.js" */
import { apiUrl, asProblem, post } from "../core/api.js";
import { h } from "../core/dom.js";
import { redraw } from "../core/render.js";
import { reloadAll } from "../core/resource.js";
import { go } from "../core/route.js";
import { session } from "../core/sources.js";
import { button, field, formValues, input } from "./controls.js";
import { closeDialog, openDialog } from "./dialog.js";
import { notice, prose } from "./page.js";
import { problemNotice } from "./states.js";
import { toast } from "./toast.js";

/** @typedef {Record<string, string>} Values */

/**
 * @typedef {object} Outcome
 * @property {string} message
 * @property {string} [href] the view to open afterwards
 */

/**
 * @typedef {object} Preview
 * @property {string} id of the plan that the server keeps
 * @property {() => Content} view
 * @property {(result: any) => Outcome} outcome
 * @property {boolean} [blocked] the plan cannot be applied, and the view says why
 */

/**
 * @typedef {object} Change
 * @property {string} title
 * @property {string} verb the label of the button that makes the change
 * @property {(values: Values) => Content} [fields] without fields, the preview starts at once
 * @property {(values: Values) => Promise<Outcome>} [send] makes a change that has no preview
 * @property {(values: Values, signal: AbortSignal) => Promise<Preview>} [preview]
 * @property {boolean} [destructive]
 */

/** @param {Change} change */
export function openChange(change) {
  const form = new ChangeForm(change);
  if (!change.fields) form.submit({});
}

export function isWritable() {
  return session().data?.writable === true;
}

export function readOnlyNotice() {
  const advice = prose(session().data?.how_to_enable_writes ?? "");
  return notice("plain", h("strong", {}, "This console is read-only."), h("p", {}, advice));
}

class ChangeForm {
  /** @type {Values} */
  #values = {};
  /** @type {Preview | null} */
  #preview = null;
  /** @type {Problem | null} */
  #problem = null;
  #busy = false;

  /** @param {Change} change */
  constructor(change) {
    this.change = change;
    this.closed = openDialog(change.title, () => this.#view());
  }

  /** @param {Values} values */
  async submit(values) {
    if (this.#busy) return;
    if (this.#preview?.blocked) this.#preview = null;
    const writes = !this.#needsPreview();
    this.#busy = true;
    this.#problem = null;
    redraw();
    try {
      await this.#step(values);
    } catch (error) {
      this.#problem = asProblem(error);
      // Without a response, the plan may have run. Keep the plan: the server applies each plan only once.
      if (this.#problem.status) this.#preview = null;
      if (this.#preview)
        this.#problem.nextStep =
          "The change may be running or done. Confirm again: a preview is applied only once";
      if (writes && this.closed.aborted) toast(`${this.change.title} failed: ${this.#problem.message}`);
    }
    if (writes) reloadAll();
    this.#busy = false;
    redraw();
  }

  /** @param {Values} values */
  async #step(values) {
    if (this.#preview) {
      const { id, outcome } = this.#preview;
      this.#finish(outcome(await post(apiUrl("plans", id, "apply"), { confirm: values.confirm })));
    } else if (this.change.preview) {
      const previewed = this.#values;
      const preview = await this.change.preview(values, this.closed);
      if (previewed === this.#values) this.#preview = preview;
    } else if (this.change.send) {
      this.#finish(await this.change.send(values));
    }
  }

  /** @param {Outcome} outcome */
  #finish({ message, href }) {
    toast(message);
    if (this.closed.aborted) return;
    closeDialog();
    if (href) go(href);
  }

  #needsPreview() {
    return Boolean(this.change.preview) && !this.#preview;
  }

  #view() {
    /** @param {SubmitEvent & { target: HTMLFormElement }} event */
    const onsubmit = (event) => {
      event.preventDefault();
      this.submit(formValues(event.target));
    };
    /** @param {{ target: { form: HTMLFormElement } }} event */
    const oninput = (event) => {
      this.#values = formValues(event.target.form);
      this.#preview = null;
      redraw();
    };
    // The preview takes the focus: a second Enter must not apply a plan that nobody has read.
    const focused = {
      tabindex: -1,
      "aria-label": "Preview",
      mounted: (/** @type {HTMLElement} */ section) => section.focus(),
    };
    return h(
      "form.stack",
      { onsubmit },
      this.change.fields && h("div.stack", { oninput }, this.change.fields(this.#values)),
      this.#preview &&
        h("section.stack", focused, this.#preview.view(), isWritable() ? confirmation() : readOnlyNotice()),
      this.#problem && problemNotice(this.#problem),
      h(
        "div.actions",
        {},
        button(this.#busy ? "Close" : "Cancel", closeDialog),
        this.#preview?.blocked && h("button.button", {}, "Preview again"),
        this.#submitButton(),
      ),
    );
  }

  #submitButton() {
    const writes = !this.#needsPreview();
    const props = {
      class: writes && this.change.destructive && "bad",
      disabled: writes && (!isWritable() || this.#preview?.blocked),
      "aria-disabled": this.#busy && "true",
    };
    return h("button.button.primary", props, this.#busy ? "Working…" : writes ? this.change.verb : "Preview");
  }
}

/** The field in which a protected cluster's name must be typed. */
export function confirmation() {
  const about = session().data;
  if (!about?.protected) return null;
  /** @param {{ target: HTMLInputElement }} event */
  const oninput = ({ target }) =>
    target.setCustomValidity(target.value === about.name ? "" : `Type ${about.name}.`);
  return field(
    `This cluster is protected. Type its name, ${about.name}`,
    input("confirm", { required: true, oninput }),
  );
}
