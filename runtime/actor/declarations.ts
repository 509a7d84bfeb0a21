declare const signature: unique symbol;

/** Declares a message without a reply. `P` is its payload. */
export interface Tell<P> {
  readonly kind: 'tell';
  readonly [signature]?: (payload: P) => void;
}

/** Declares a message with a reply. `P` is its payload and `R` the reply. */
export interface Ask<P, R> {
  readonly kind: 'ask';
  readonly [signature]?: (payload: P) => R;
}

export type Declaration = Tell<never> | Ask<never, unknown>;
export type Declarations = Readonly<Record<string, Declaration>>;
