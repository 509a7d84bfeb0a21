/** Calls the method or closure of `handlers` that is named after the message's kind, and returns its result. */
export type Deliver = (handlers: object, kind: number, payload: unknown) => unknown;

/** How the messages of one protocol reach their handlers. */
export interface Delivery {
  /** Calls the functions of a plain object, without `this`. */
  readonly functions: Deliver;
  /** Calls the methods of a class on their object. */
  readonly methods: Deliver;
  /** Returns the name of a message for which these handlers have no function, if any. */
  readonly missingIn: (handlers: object) => string | undefined;
}

const GROUP_BITS = 2;
const GROUP = 1 << GROUP_BITS;

/**
 * Generates the delivery functions of a protocol.
 *
 * V8 inlines a call if its call site has seen only one target. With a dispatch table, all handlers of all actors would share one call site,
 * so each message of each protocol gets its own. V8 also limits the inlined bytecode. Messages are therefore split into functions of four,
 * so that only the groups in use count.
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
