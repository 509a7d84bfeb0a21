// Counts the primes below a million on the grid. Start a grid with `npm start` first.
import { connect } from 'corpgrid';

const grid = await connect();
const workers = await grid.workers({ module: new URL('./primes.js', import.meta.url) });

const ranges = Array.from({ length: 1_000 }, (_, n) => ({ from: n * 1_000, to: (n + 1) * 1_000 }));
let total = 0;
for await (const count of workers.map(ranges)) total += count;
console.log(`${total} primes below a million`);
const isPrime = Boolean(await workers.run(1_000_003, { name: 'isPrime' }));
console.log(`1000003 is prime: ${isPrime}`);

await workers.close();
