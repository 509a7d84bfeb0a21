// Shopping carts that expire after 30 minutes, and a warehouse that its supervisor restarts. It runs in virtual time, so it ends at once.
import { ask, createSystem, defineActor, protocol, Refusal, tell, virtualHost } from 'corpgrid/actors';

const MINUTE = 60_000;
const soon = { timeoutMs: 1_000 };

const Warehouse = protocol('warehouse', { reserve: ask(), release: tell(), jam: tell() });

const warehouseActor = defineActor({
  protocol: Warehouse,
  // `start` runs again at each restart. The arguments stay the same, and everything else is lost.
  start: (_context, stock) => ({
    reserve(item) {
      // A Refusal goes to the caller, and the actor keeps running.
      if (!(stock.get(item) > 0)) throw new Refusal('SOLD_OUT', `${String(item)} is sold out`);
      stock.set(item, stock.get(item) - 1);
    },
    release(item) {
      stock.set(item, stock.get(item) + 1);
    },
    jam() {
      // Any other exception is a crash.
      throw new Error('the conveyor jammed');
    },
  }),
});

const Cart = protocol('cart', { add: ask(), items: ask(), timerDue: ask() });

const cartActor = (warehouse) =>
  defineActor({
    protocol: Cart,
    start(_context, cart) {
      let items = cart.state ?? [];
      return {
        async add(item) {
          await warehouse.reserve(item, soon);
          items = [...items, item];
          await cart.save(items);
          await cart.setTimer('expire', 30 * MINUTE);
        },
        items: () => items,
        async timerDue() {
          console.log(`cart ${cart.id} expired`);
          for (const item of items) warehouse.release(item);
          items = [];
          await cart.save(items);
        },
      };
    },
  });

// Without `host`, the same actors run in real time.
const host = virtualHost();
const system = createSystem({ host, onCrash: ({ path, error, outcome }) => console.log(`${path}: ${error.message}; ${outcome}`) });
const warehouse = system.spawn({ id: 'warehouse', actor: warehouseActor, args: new Map([['lamp', 1]]), restart: 'permanent' });
const carts = await system.entities({ actor: cartActor(warehouse), idleMs: MINUTE });

/** In virtual time, actors run only while the host is settled or advanced. */
async function show(what, reply) {
  const outcome = reply.then(
    (value) => JSON.stringify(value) ?? 'ok',
    (error) => error.message,
  );
  await host.settle();
  console.log(`${what}: ${await outcome}`);
}

await show('cart 1 adds a lamp', carts.get('1').add('lamp', soon));
await show('cart 2 adds a lamp', carts.get('2').add('lamp', soon));
warehouse.jam();
await host.advance(10 * MINUTE);
await show('after 10 minutes, cart 1 has', carts.get('1').items(undefined, soon));
await host.advance(21 * MINUTE);
await show('cart 2 adds a lamp', carts.get('2').add('lamp', soon));
await Promise.all([system.shutdown(), host.settle()]);
