// The reader's own fields in the last pivot table of this window, so that the overview saves them with an application, too.

const keyOf = ({ name }) => `own fields of ${name}`;

// Browsers may deny storage to a page in the frame of a notebook.
const findStorage = () => {
  try {
    return sessionStorage;
  } catch {
    return null;
  }
};

export const rememberFields = (cube, { define }) => findStorage()?.setItem(keyOf(cube), JSON.stringify({ define }));

export const recallFields = (cube) => JSON.parse(findStorage()?.getItem(keyOf(cube)) ?? "null");
