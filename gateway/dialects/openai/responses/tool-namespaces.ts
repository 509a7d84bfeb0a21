/**
 * In the Responses API, a tool may belong to a namespace, which its calls name too. A model knows each function by a single name, so the
 * two are joined as MCP clients do: `namespace__name`.
 */

/** The namespace of each function that has one, by the name that the model knows. */
export type Namespaces = Readonly<Record<string, string>>;

const BETWEEN = '__';

/** The name that the model knows. */
export function qualified(name: string, namespace: string | null | undefined): string {
  return namespace == null ? name : `${namespace}${BETWEEN}${name}`;
}

/** The client's name for a function that the model has called. */
export function unqualified(called: string, namespaces: Namespaces): { name: string; namespace?: string } {
  const namespace = Object.hasOwn(namespaces, called) ? namespaces[called] : undefined;
  return namespace === undefined ? { name: called } : { name: called.slice(namespace.length + BETWEEN.length), namespace };
}
