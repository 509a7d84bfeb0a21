import { ask, defineActor, type Entity, protocol, tell } from '#sdk/actors.ts';

/** Orders whose turns fail at random, and are retried with their asks in another order or with another amount. A ledger notes each ask. */

export interface OrderState {
  readonly quote: string;
  readonly amount: number;
}

export interface OrderWitness {
  /** Whether the database holds a result of this order's step. */
  isStored(order: string): boolean;
  violated(text: string): void;
}

const ITEMS = ['lamp', 'desk', 'chair'];
const PATIENT = { timeoutMs: 600_000 };
const Ledger = protocol('ledger', { reserve: ask<string, string>(), debit: ask<string, string>() });
const Order = protocol('order', { place: tell() });

const ledger = defineActor({
  protocol: Ledger,
  start(_, entity: Entity<string[]>) {
    const note = (entry: string): Promise<string> => entity.save([...(entity.state ?? []), entry]).then(() => `noted ${entry}`);
    return { reserve: note, debit: note };
  },
});

export function orderActors(witness: OrderWitness) {
  const order = defineActor({
    protocol: Order,
    start: (context, entity: Entity<OrderState>) => ({
      async place() {
        const { id } = entity;
        const run = { hasRecomputed: false };
        const quote = await entity.once('quote', () => {
          run.hasRecomputed = witness.isStored(id);
          return `quote of ${id}: ${context.random()}`;
        });
        // A worker that the coordinator has given up may still compute, but gets no further.
        if (run.hasRecomputed) witness.violated(`the step of ${id} ran although its result was stored`);
        async function send(message: 'reserve' | 'debit', entry: string): Promise<void> {
          const reply = await entity.get(Ledger, 'main')[message](entry, PATIENT);
          if (reply !== `noted ${entry}`) witness.violated(`${entry} got the reply ${reply}`);
        }
        const shuffled = ITEMS.map((item) => ({ item, rank: context.random() })).sort((a, b) => a.rank - b.rank);
        await Promise.all(shuffled.map(({ item }) => send('reserve', `${id} reserves ${item}`)));
        const pay = (amount: number): Promise<number> => send('debit', `${id} pays ${amount} for ${quote}`).then(() => amount);
        const [first, other] = context.random() < 0.8 ? [100, 120] : [120, 100];
        // An order that began with the rare amount would otherwise need more tries than a run has time for.
        const amount = await pay(first).catch((error: { code?: string }) =>
          error.code === 'ASK_CHANGED' && context.random() < 0.7 ? pay(other) : Promise.reject(error),
        );
        if (context.random() < 0.4) throw new Error('the mail service is down');
        await entity.save({ quote, amount });
      },
    }),
  });
  return { ledger, order };
}

/** What is wrong at the end. The ledger must have exactly the asks of each order's committed turn. */
export function auditOrders(orders: ReadonlyMap<string, OrderState | undefined>, entries: readonly string[]): string[] {
  const wanted = [...orders].flatMap(([id, state]) => [
    ...ITEMS.map((item) => `${id} reserves ${item}`),
    `${id} pays ${state?.amount} for ${state?.quote}`,
  ]);
  return entries.toSorted().join() === wanted.toSorted().join() ? [] : [`the ledger has ${entries.join()} instead of ${wanted.join()}`];
}
