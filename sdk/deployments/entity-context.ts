import { AsyncLocalStorage } from 'node:async_hooks';

/** The start of an entity that the running code belongs to, also in its promises and timers. */
export interface EntityContext {
  /** Crashes the entity, unless it has stopped since. The module's own code has none. */
  readonly crash?: (error: unknown) => void;
  /** The recorded step that is being computed. */
  readonly step?: { readonly name: string; isOver: boolean };
}

export const entityContext = new AsyncLocalStorage<EntityContext>();

/** Gives an error that nothing has caught to the entity whose code caused it. Returns false if it is the module's own. */
export function crashEntityWith(error: unknown): boolean {
  const { crash } = entityContext.getStore() ?? {};
  crash?.(error);
  return crash !== undefined;
}

/** Runs the function of a recorded step. */
export async function computeStep<T>(name: string, compute: () => T | Promise<T>): Promise<T> {
  const context = entityContext.getStore();
  const step = { name, isOver: false };
  try {
    return await (context === undefined ? compute() : entityContext.run({ ...context, step }, compute));
  } finally {
    step.isOver = true;
  }
}

/** @throws inside a step, because a retried turn skips the step and would lose its effects */
export function requireOutsideStep(): void {
  const { step } = entityContext.getStore() ?? {};
  if (step === undefined || step.isOver) return;
  throw new Error(
    `the step '${step.name}' cannot use the entity, because a retried turn skips it: return a value, and use that afterwards`,
  );
}
