/** A member of an object, or an item of an array with its index as the name. */
export interface Member {
  readonly name: string;
  readonly isRequired: boolean;
  /** The rule of its value. */
  readonly rule: string;
}

export interface Container {
  readonly type: 'object' | 'array';
  /** In the order in which they are written. */
  readonly members: readonly Member[];
  /** The rule of the values that may follow the members; undefined: none may. */
  readonly other: string | undefined;
}

export interface Scalar {
  /** `literal`: one of `values`. */
  readonly type: 'string' | 'number' | 'literal';
  /** As JSON texts. */
  readonly values?: readonly string[];
  /** The most alternatives that the rule offers at one character. */
  readonly paths: number;
}

/** The structure of the JSON values that a rule allows, as far as `parse-paths.ts` needs it. */
export type ValueShape = Container | Scalar | { readonly type: 'union'; readonly branches: readonly string[] };
