import type { Automaton } from './automaton.ts';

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
  /** For an object: the grammar of the names of those values. */
  readonly otherName?: string | undefined;
  /** The bounds on an array's length. */
  readonly min?: number;
  readonly max?: number;
}

export interface Scalar {
  /** `literal`: one of `values`. */
  readonly type: 'string' | 'number' | 'literal';
  /** The allowed values, as JSON texts. */
  readonly values?: readonly string[];
  /** The most alternatives that the rule offers at one character. */
  readonly paths: number;
  /** The limits of a string: its pattern, or else the bounds on its length. */
  readonly automaton?: Automaton;
  readonly min?: number;
  readonly max?: number;
}

/** The structure of the JSON values that a rule allows, for counting parse paths and for writing the same values in another syntax. */
export type ValueShape = Container | Scalar | { readonly type: 'union'; readonly branches: readonly string[] };
