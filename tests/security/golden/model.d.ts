// Written by `af cubes --output typescript`.
export interface Model {
  "sales": {
    levels: {
      "shop": string | null;
      "year": number | string | null;
      "month": number | string | null;
      "date": string | null;
      "product": string | null;
    };
    measures: {
      "revenue": number | string | null;
      "margin": number | string | null;
    };
    hierarchies: "Shop" | "Time" | "Product";
  };
  "lean": {
    levels: {
      "shop": string | null;
      "year": number | string | null;
      "month": number | string | null;
      "date": string | null;
      "product": string | null;
    };
    measures: {
      "revenue": number | string | null;
    };
    hierarchies: "Shop" | "Time" | "Product";
  };
  "totals": {
    levels: {
      "shop": string | null;
      "year": number | string | null;
      "month": number | string | null;
      "date": string | null;
      "product": string | null;
    };
    measures: {
      "revenue": number | string | null;
      "margin": number | string | null;
    };
    hierarchies: "Shop" | "Time" | "Product";
  };
  "sold": {
    levels: {
      "shop": string | null;
      "year": number | string | null;
      "month": number | string | null;
      "date": string | null;
      "product": string | null;
    };
    measures: {
      "revenue": number | string | null;
      "margin": number | string | null;
    };
    hierarchies: "Shop" | "Time" | "Product";
  };
  "seen": {
    levels: {
      "shop": string | null;
    };
    measures: {
      "visitors": number | string | null;
    };
    hierarchies: "Shop";
  };
  "world": {
    levels: {
      "shop": string | null;
      "year": number | string | null;
      "month": number | string | null;
      "date": string | null;
      "product": string | null;
    };
    measures: {
      "revenue": number | string | null;
    };
    hierarchies: "Shop" | "Time" | "Product";
  };
  "whole": {
    levels: {
      "shop": string | null;
      "year": number | string | null;
      "month": number | string | null;
      "date": string | null;
      "product": string | null;
    };
    measures: {
      "revenue": number | string | null;
      "margin": number | string | null;
      "visitors": number | string | null;
    };
    hierarchies: "Shop" | "Time" | "Product";
  };
}
