/** Calls the handler of a message: the method or closure of `handlers` that has the name of its kind. Answers what it answers. */
export type Deliver = (handlers: object, kind: number, payload: unknown) => unknown;

/** How the messages of one protocol come to their handlers. */
export interface Delivery {
  /** Calls the functions of a plain object, without `this`. */
  readonly functions: Deliver;
  /** Calls the methods of a class on their object. */
  readonly methods: Deliver;
  /** The name of a message that these handlers have no function for, if there is one. */
  readonly missingIn: (handlers: object) => string | undefined;
}

const GROUP_BITS = 2;
const GROUP = 1 << GROUP_BITS;

/**
 * Writes the functions of a protocol.
 *
 * V8 learns whom a call calls for each place in the code, and inlines it when there is but one. Called by way of a table, all handlers of
 * all actors would share one place, and none would be inlined. So each message of each protocol gets a place of its own.
 * V8 also inlines only so much text. Messages therefore stand in groups of four, each a function of its own: of a protocol with many messages
 * only those that are in use count.
 */
export function deliveryOf(kinds: readonly string[]): Delivery {
  const names = kinds.map((kind) => JSON.stringify(kind));
  const checks = names.map((name) => `if (typeof handlers[${name}] !== 'function') return ${name};`);
  return {
    functions: written(delivering(names, (name) => `(0, handlers[${name}])(payload)`)) as Deliver,
    methods: written(delivering(names, (name) => `handlers[${name}](payload)`)) as Deliver,
    missingIn: written(`return (handlers) => { ${checks.join(' ')} };`) as Delivery['missingIn'],
  };
}

function delivering(names: readonly string[], call: (name: string) => string): string {
  const groups: string[] = [];
  const cases: string[] = [];
  for (let first = 0; first < names.length; first += GROUP) {
    const calls = names.slice(first, first + GROUP).map((name, at) => `case ${first + at}: return ${call(name)};`);
    groups.push(`const from${first} = (handlers, kind, payload) => { switch (kind) { ${calls.join(' ')} } };`);
    cases.push(`case ${first >> GROUP_BITS}: return from${first}(handlers, kind, payload);`);
  }
  return `${groups.join(' ')} return (handlers, kind, payload) => { switch (kind >> ${GROUP_BITS}) { ${cases.join(' ')} } };`;
}

function written(text: string): unknown {
  // oxlint-disable-next-line no-new-func, typescript/no-implied-eval -- made of the names that a protocol declares in the source
  return (new Function(text) as () => unknown)();
}
