import type { PayloadSchema } from './payload-schema.ts';

declare const signature: unique symbol;
declare const parts: unique symbol;

/** Declares a message without a reply. `P` is its payload. */
export interface Tell<P> {
  readonly kind: 'tell';
  readonly schema?: PayloadSchema;
  readonly [signature]?: (payload: P) => void;
}

/** Declares a message with a reply. `P` is its payload and `R` the reply. */
export interface Ask<P, R> {
  readonly kind: 'ask';
  readonly schema?: PayloadSchema;
  readonly [signature]?: (payload: P) => R;
}

/** Declares an ask of an entity whose handler is an async generator of `Part`s. */
export interface Stream<P, Part, R> extends Ask<P, R> {
  readonly [parts]: Part;
}

export type Declaration = Tell<never> | Ask<never, unknown>;
export type Declarations = Readonly<Record<string, Declaration>>;
