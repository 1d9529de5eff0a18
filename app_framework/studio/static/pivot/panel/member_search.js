// Finds the members of a level for a filter: those that contain some text, and those of a pasted list.
import { listBranchLevels } from "../model/branches.js";
import { isNumeric, writerOf } from "../model/format.js";
import { quoted } from "../model/formula.js";
import { post } from "../query/queries.js";
import { scopeOf } from "../query/scope.js";
import { say } from "../model/language.js";

export const MEMBERS_MAX = 1_000;
export const PASTED_MAX = 2_000;
const CHARS_AT_ONCE = 30_000; // of a list in one query

const literal = (text) => `'${text.replaceAll("'", "''")}'`;

// Returns the names in a text with one on each line or in each cell. A single line may have commas or semicolons between them.
export const namesOfList = (text) => {
  const names = text.trim().split(/[\t\r\n]/.test(text.trim()) ? /[\t\r\n]+/ : /[,;]/).map((name) => name.trim());
  return [...new Set(names.map((name) => (/^".*"$/.test(name) ? name.slice(1, -1).replaceAll('""', '"') : name)).filter(Boolean))];
};

export class MemberSearch {
  // Members come from the rows that the other filters of the layout leave.
  constructor(cube, layout, name) {
    const { [name]: _, ...where } = layout.where;
    Object.assign(this, { cube, field: cube.fields.get(name), layout: { ...layout, rows: [...new Set([name, ...listBranchLevels(layout)])], columns: [], values: [], having: {}, where } });
    this.write = writerOf(this.field);
    this.first = this.#ask(); // most levels have no others
  }

  // Returns the first members, or those whose text passes a condition of SQL.
  async #ask(condition = null, limit = MEMBERS_MAX + 1) {
    const { cube, field } = this;
    // A constant needs no rows, so the node can read the members from their own table. With several fact tables,
    // it has the members of all of them, while a measure has only those of its own.
    const constant = field.joined || field.several_tables ? { "is listed": { formula: "1" } } : null;
    const measure = constant ? { name: "is listed" } : (cube.measures.find(({ kind }) => kind === "count") ?? cube.measures[0]);
    const text = `lower(CAST(${field.definition?.expression ?? quoted(field.name)} AS VARCHAR))`;
    const layout = condition ? { ...this.layout, where: { ...this.layout.where, "is searched": true } } : this.layout;
    const scope = scopeOf(layout, cube, { define: { ...constant, ...(condition && { "is searched": { expression: condition(text) } }) } });
    const { rows } = await (await post(cube, "query", { measures: [measure.name], levels: layout.rows, ...scope, ...(layout.partial ? { unavailable: "partial" } : {}), ...(limit ? { limit } : {}) })).json();
    return [...new Set(rows.map(([member]) => member))];
  }

  #textsOf(member) {
    return [this.write(member), String(member ?? "")].map((text) => text.toLowerCase());
  }

  // The node cannot compute with the members of a level from a measure.
  async #hasOthers() {
    return (await this.first).length > MEMBERS_MAX && !this.field.measured && !this.field.elements;
  }

  // Nor can it compute with those of a bridge table, so all of them are read once, and searched here.
  async #listCandidates() {
    if (!this.field.many || !(await this.#hasOthers())) return this.first;
    this.all ??= this.#ask(null, null);
    return this.all;
  }

  // Returns {members, isCut}: the members that contain a text, and whether there are more.
  async find(text) {
    const words = text.trim().toLowerCase();
    const first = await (words ? this.#listCandidates() : this.first);
    const others = words && !this.field.many && (await this.#hasOthers()) ? await this.#ask((member) => `contains(${member}, ${literal(words)})`) : null;
    const members = [...new Set([...first.filter((member) => this.#textsOf(member).some((each) => each.includes(words))), ...(others ?? [])])];
    return { members: members.slice(0, MEMBERS_MAX), isCut: (others ?? (this.field.many ? members : first)).length > MEMBERS_MAX };
  }

  // Returns {members, missing}: the members with some names, whatever their case, and the names that none has.
  async findListed(names) {
    if (names.length > PASTED_MAX) throw new Error(say("A list can have up to {limit} names, and this one has {count}.", { limit: PASTED_MAX, count: names.length }));
    const keyOf = (name) => (isNumeric(this.field.type) ? name.replace(/^(-?)0+(?=\d)/, "$1") : name).toLowerCase();
    const wanted = new Set(names.map(keyOf));
    const parts = [[]];
    let chars = 0;
    for (const name of !this.field.many && (await this.#hasOthers()) ? wanted : []) {
      chars += name.length + 8;
      (parts[Math.floor(chars / CHARS_AT_ONCE)] ??= []).push(name);
    }
    const others = await Promise.all(parts.filter(({ length }) => length).map((part) => this.#ask((member) => `${member} IN (${part.map(literal).join(", ")})`, 2 * PASTED_MAX)));
    const members = [...new Set([...(await this.#listCandidates()), ...others.flat()])].filter((member) => this.#textsOf(member).some((text) => wanted.has(text)));
    const found = new Set(members.flatMap((member) => this.#textsOf(member)));
    return { members, missing: names.filter((name) => !found.has(keyOf(name))) };
  }
}
