import { ask, defineActor, type Entity, protocol } from '#sdk/actors.ts';

/** A number with reads, writes and compare-and-sets. Each replies with the value that it found. */
export const Register = protocol('register', {
  read: ask<unknown, number>(),
  write: ask<{ value: number }, number>(),
  swap: ask<{ expected: number; value: number }, number>(),
});

export const registers = defineActor({
  protocol: Register,
  start(_context, entity: Entity<number>) {
    let current = entity.state ?? 0;
    async function write({ value }: { value: number }): Promise<number> {
      const found = current;
      await entity.save((current = value));
      return found;
    }
    return { read: () => current, write, swap: (change) => (change.expected === current ? write(change) : current) };
  },
});
