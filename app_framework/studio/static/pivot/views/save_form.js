// A dialog that saves something under a name, which may be taken.
import { el, openForm } from "../dom.js";
import { TakenError } from "./views.js";

// `save` throws a `TakenError` for a name that is taken, and gets that error back if the reader chooses to replace. This has a
// button of its own, away from the first, so that neither a second Enter nor a double click accepts it.
export const openSaveForm = (title, content, save, action = "Save") => {
  let failure;
  let accepted;
  const onclick = () => {
    accepted = failure;
    replace.form.requestSubmit();
  };
  const replace = el("button", { type: "button", hidden: true, onclick }, "Replace it");
  const dialog = openForm(title, content, action, async () => {
    const attempt = save(accepted);
    accepted = undefined;
    replace.hidden = true;
    try {
      await attempt;
    } catch (error) {
      failure = error;
      replace.hidden = !(error instanceof TakenError);
      if (!dialog.open) {
        // The reader has closed it while waiting, and would believe that it has worked.
        document.body.append(dialog);
        dialog.showModal();
      }
      throw error;
    }
  });
  dialog.querySelector(":scope > form > .line:last-child").append(replace);
  dialog.addEventListener("input", () => {
    replace.hidden = true;
  });
  return dialog;
};
