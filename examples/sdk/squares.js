// Submits a job over socket.io, follows it, prints its results and verifies their receipts. It reads CORPGRID_URL and CORPGRID_KEY.
import { connect } from 'corpgrid';

const grid = await connect({ transport: 'socket.io' });
const job = await grid.run({
  name: 'squares',
  run: ['expr', '{index}', '*', '{index}'],
  shards: { array: '1-4' },
  workdir: false,
});

for await (const { state, counts, shards } of job.progress()) {
  console.error(`${state}: ${counts.provisional + counts.sealed} of ${shards}`);
}
for (const result of await job.results()) {
  console.log(result.ok ? (await result.text()).trim() : `failed: ${result.error}`);
}
const { ok, problems } = await job.verify();
console.log(ok ? 'the receipts are valid' : problems.join('\n'));
