/** A stored error loses its class, which a retry's worker may not even know. Its names still let `instanceof` take the same branch. */

const MAX_NAMES = 20;
const restored = new WeakMap<object, readonly string[]>();

/** The names of the error's own classes. */
export function classesOf(error: unknown): string[] {
  const names: string[] = [];
  if (!(error instanceof Error)) return names;
  for (let type = Reflect.getPrototypeOf(error); type instanceof Error; type = Reflect.getPrototypeOf(type))
    names.push(type.constructor.name);
  return names.slice(0, MAX_NAMES).map((name) => name.slice(0, 100));
}

function isInstance(this: Function, value: object): boolean {
  return Function.prototype[Symbol.hasInstance].call(this, value) || restored.get(value)?.includes(this.name) === true;
}

export function withClasses(error: unknown, names: readonly string[] = []): unknown {
  if (!(error instanceof Error) || names.every((name) => classesOf(error).includes(name))) return error;
  restored.set(error, names);
  // Every class of errors inherits this.
  Object.defineProperty(Error, Symbol.hasInstance, { value: isInstance, configurable: true, writable: true });
  return error;
}
