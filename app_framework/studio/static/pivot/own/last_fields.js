// The reader's own fields in the last pivot table of this window, so that the overview saves them with an application, too.

const keyOf = ({ name }) => `own fields of ${name}`;

export const rememberFields = (cube, { define }) => sessionStorage.setItem(keyOf(cube), JSON.stringify({ define }));

export const recallFields = (cube) => JSON.parse(sessionStorage.getItem(keyOf(cube)) ?? "null");
