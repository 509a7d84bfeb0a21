import { describe, expect, it } from 'vitest';

import type { DeploymentParts } from '#actors/deployment/deployment-parts.ts';
import { WorkerLane } from '#actors/deployment/lane.ts';
import { Mailboxes } from '#actors/deployment/mailboxes.ts';
import { parseReport } from '#actors/deployment/parse-report.ts';
import { Report } from '#contract/deployments/turns.ts';
import { JobSpec } from '#contract/jobs/job-spec.ts';
import { virtualHost } from '#runtime/simulation/virtual-host.ts';

const KINDS = [{ name: 'cart', exports: ['carts'], asks: ['add'], tells: ['note'], mailbox: 10 }];
const turn = (more: object = {}) => ({ outcome: { type: 'reply', value: '1' }, tells: [], timers: [], ...more });
const step = (turns: object[], more: object = {}) => ({ tag: 't', turns, ...more });
const tell = { kind: 'cart', id: 'b', message: 'note', payload: '' };

/** Whether a lane accepts this answer to its batch, which has one call of one entity. */
async function isAccepted(steps: object[]): Promise<boolean> {
  const { clock } = virtualHost(1);
  const mailboxes = new Mailboxes(clock);
  mailboxes.push({ kind: 'cart', id: 'a' }, { name: 'add', payload: '1', asJson: true, turnId: '1', row: null, settle: null });
  const args = { id: '00000000-0000-4000-8000-000000000001' };
  const parts = { context: { clock, random: () => 0.5 }, args, changes: { row: {} }, mailboxes } as unknown as DeploymentParts;
  const spec = JobSpec.parse({ version: 1, name: 'shop', run: ['true'], worker: {}, open: {} });
  const lane = new WorkerLane(parts, undefined as never, { spec, kinds: KINDS } as never);
  lane.warm.set('cart/a', 'earlier');
  await lane.compose(mailboxes.ready, () => {});
  const { data } = Report.safeParse({ worker: 'w', steps });
  return data !== undefined && lane.defectOf(data) === null;
}

describe('the report of a machine', () => {
  it('is accepted if it answers its batch', async () => {
    expect(await isAccepted([step([turn({ tells: [tell] })], { state: 'AAAA' })])).toBe(true);
  });

  it('is refused if it has more objects than a worker sends, but brackets in its texts do not count', () => {
    const parsed = (steps: object[]) => parseReport(Buffer.from(JSON.stringify({ worker: 'w', steps })));
    const outcome = { type: 'reply', value: `"${'['.repeat(200_000)}` };
    expect(parsed([step([1, 2, 3].map(() => turn({ outcome })))])).not.toBeNull();
    expect(parsed([step(Array.from({ length: 130_000 }, () => turn()))])).toBeNull();
  });

  it.each([
    ['a step for a further entity', [step([turn()]), step([turn()])]],
    ['the name of another entity', [step([turn()], { id: 'b' })]],
    ['more turns than messages', [step([turn(), turn()])]],
    ['a tell to another deployment', [step([turn({ tells: [{ ...tell, deployment: 'other' }] })])]],
    ['a tell to a kind that the deployment lacks', [step([turn({ tells: [{ ...tell, kind: 'vault' }] })])]],
    ['a tell of a turn that is still open', [step([], { open: { requests: [{ ...tell, key: 'k' }], waits: true } })]],
    ['a reply to a client that is not JSON', [step([turn({ outcome: { type: 'reply', value: '{' } })])]],
    ['a timer that the entity cannot receive', [step([turn({ timers: [{ name: 't', inMs: 1 }] })])]],
    ['a part that is not JSON', [step([turn({ parts: { first: 0, values: ['{'] } })])]],
    ['a deletion without a turn', [step([], { deleted: true })]],
    ['a state beyond the limit', [step([turn()], { state: 'AAAA'.repeat(400_000) })]],
  ])('is refused if it has %s', async (_, steps) => {
    expect(await isAccepted(steps)).toBe(false);
  });
});
