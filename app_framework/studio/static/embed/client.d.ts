// The types of client.js. With the interface `Model` from `af cubes --output typescript`, write `connect<Model>(…)`.

export interface CubeFields {
  levels: object;
  measures: object;
}

export type AnyModel = Record<string, { levels: Record<string, unknown>; measures: Record<string, unknown> }>;
type Level<C extends CubeFields> = keyof C["levels"] & string;
type Measure<C extends CubeFields> = keyof C["measures"] & string;

export type Member = string | number | boolean | null;
export type Filter =
  | Member
  | readonly Member[]
  | { not: Member | readonly Member[] }
  | { from?: Member; above?: Member; to?: Member; below?: Member }
  | { prefix: string }
  | { contains: string }
  | { relative: string }
  | { all?: readonly Member[]; none?: readonly Member[] }
  | { path: readonly (readonly Member[])[] };
/** Filters by level, or by the name of a hierarchy. */
export type Where<C extends CubeFields, D extends string = never> = {
  [Name in Level<C> | D | (C extends { hierarchies: infer H extends string } ? H : never)]?: Filter;
};

interface Scope<C extends CubeFields, D extends string> {
  where?: Where<C, NoInfer<D>>;
  any?: readonly Where<C, NoInfer<D>>[];
  define?: Record<D, object>;
  limit?: number;
  offset?: number;
  version?: number | Record<string, number>;
  "min-version"?: Record<string, number>;
  "time-zone"?: string;
  timeout?: number | string;
  unavailable?: "fail" | "partial";
}

export interface Query<C extends CubeFields, M extends string = Measure<C>, L extends string = Level<C>, D extends string = never> extends Scope<C, D> {
  measures: readonly M[];
  levels?: readonly L[];
  having?: { [Name in Measure<C> | NoInfer<D>]?: Filter };
  order?: readonly { by: NoInfer<M | L>; descending?: boolean }[];
  totals?: "none" | "grand" | "all";
  top?: { count: number; per: readonly NoInfer<L>[] };
  "all-members"?: readonly NoInfer<L>[];
}

export interface RowsRequest<C extends CubeFields, D extends string = never> extends Scope<C, D> {
  coordinates?: { [Name in Level<C> | NoInfer<D>]?: Member };
  columns?: readonly string[];
  order?: readonly { by: string; descending?: boolean }[];
}

export interface Result<Row> {
  /** Each row by the names of its columns. A number that a browser would round is a string. */
  rows: Row[];
  columns: { name: string; type: string; role?: "level" | "measure"; format?: string | null }[];
  versions: Record<string, number>;
  /** Whether data is missing. Only `allowPartial` returns such a result. */
  partial: boolean;
  missing: object[];
  /** Why a number may not mean what it seems to. */
  hints: string[];
}

export interface QueryResult<Row> extends Result<Row> {
  /** For each row, bit i is set if level i is rolled up in it. */
  grouping: number[];
  /** The code and the parameters of each hint, for translations. */
  hintCodes?: { code: string; parameters: Record<string, string | string[]> }[];
}

type Fields<C extends CubeFields> = C["levels"] & C["measures"];
export type RowOf<C extends CubeFields, Names extends string> = { [Name in Names]: Name extends keyof Fields<C> ? Fields<C>[Name] : unknown };

export interface Options {
  signal?: AbortSignal;
  allowPartial?: boolean;
}

export interface Client<T extends Record<keyof T, CubeFields> = AnyModel> {
  query<C extends keyof T & string, M extends Measure<T[C]> | D, L extends Level<T[C]> | D = never, D extends string = never>(
    cube: C,
    query: Query<T[C], M, L, D>,
    options?: Options,
  ): Promise<QueryResult<RowOf<T[C], M | L>>>;

  /** Runs several queries in one request. It throws the first problem. */
  batch(
    queries: readonly { [C in keyof T & string]: { cube: C } & Query<T[C], string, string, string> }[keyof T & string][],
    options?: Options,
  ): Promise<QueryResult<Record<string, unknown>>[]>;

  members<C extends keyof T & string, L extends Level<T[C]>>(cube: C, level: L, options?: Options & { prefix?: string; limit?: number }): Promise<T[C]["levels"][L][]>;

  /** Returns one page of rows, by default the first 100, and the number of all rows. */
  rows<C extends keyof T & string, D extends string = never>(cube: C, request?: RowsRequest<T[C], D>, options?: Options): Promise<Result<Record<string, unknown>> & { count: number }>;

  /** Saves the result of a query, or rows, as CSV. A name that ends with `.xlsx` gives a workbook. */
  download<C extends keyof T & string, D extends string = never>(
    cube: C,
    request: (Query<T[C], Measure<T[C]> | NoInfer<D>, Level<T[C]> | NoInfer<D>, D> | RowsRequest<T[C], D>) & { captions?: Record<string, string> },
    fileName: string,
    options?: Options,
  ): Promise<void>;

  /** Calls `onResult` now and after each change. It returns the function that stops this. */
  follow<C extends keyof T & string, M extends Measure<T[C]> | D, L extends Level<T[C]> | D = never, D extends string = never>(
    cube: C,
    query: Query<T[C], M, L, D>,
    onResult: (result: QueryResult<RowOf<T[C], M | L>>) => void,
    options?: Options & {
      onError?: (error: Error) => void;
      /** The node tells only of changes to this viewer's rows, at a pace that it can serve. Use it with many tenants. */
      quiet?: boolean;
    },
  ): () => void;

  /** Shows a dashboard of `studio.embed.dashboards` in the place of an element's content. An invalid option rejects it with a `TypeError`. */
  embed(element: Element, options: EmbedOptions<T>): Promise<EmbeddedDashboard<T>>;
}

type AnyLevel<T extends Record<keyof T, CubeFields>> = { [C in keyof T]: Level<T[C]> }[keyof T];
/** A relative period such as "last month", or the first and the last day. */
type Range = string | { from: string; to: string };

/** An option that is null or undefined has its default. */
export interface EmbedOptions<T extends Record<keyof T, CubeFields> = AnyModel> {
  dashboard: string;
  /** A colour of CSS. */
  accent?: string | null;
  /** A `font-family` of CSS. */
  font?: string | null;
  /** A language tag such as "de-AT". It decides numbers and dates, and chooses the catalogue of texts. */
  locale?: string | null;
  /** Entries of the catalogue, titles and captions, by their English wording or their code. */
  texts?: Record<string, string | (Partial<Record<Intl.LDMLPluralRule, string>> & { other: string })> | null;
  /** Number formats by measure. Nothing is converted. */
  formats?: Record<string, string> | null;
  /** Filters by level. They protect no data; only cube rules do. */
  where?: { [Name in AnyLevel<T>]?: Filter } | null;
  period?: Range | { range?: Range | null; compare?: "previous" | "year" | null; date?: string } | null;
  /** Whether the frame shows its own period and filters. The default is true. */
  controls?: boolean | null;
  /** Whether cards can be saved as CSV and as workbooks. */
  downloads?: boolean | null;
  /** Receives the members of a clicked bar or row by level, which also serve as `where`. */
  onSelect?: ((members: { [Name in AnyLevel<T>]?: Member }, source: { card: string; cube: string }) => void) | null;
}

export interface EmbeddedDashboard<T extends Record<keyof T, CubeFields> = AnyModel> {
  /** Replaces the given options, and follows the page's `color-scheme`. If it is rejected, nothing has changed. */
  update(options?: Partial<EmbedOptions<T>>): Promise<void>;
  close(): void;
}

export interface Settings {
  /** Returns a new token. It is called first, and whenever the node refuses the last one. */
  token: () => string | Promise<string>;
  /** The address of the node; by default where client.js was loaded from. */
  url?: string;
}

export function connect<T extends Record<keyof T, CubeFields> = AnyModel>(settings: Settings): Client<T>;

/** A refusal by the node. */
export class ProblemError extends Error {
  constructor(problem: object);
  code: string;
  status: number;
  retryable: boolean;
  errors: { code: string; field: string; detail: string; near?: string[] }[];
}
