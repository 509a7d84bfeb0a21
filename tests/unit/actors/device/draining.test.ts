import { expect, it } from 'vitest';

import { createDeviceService } from '#actors/device/device-service.ts';
import { bufferLink } from '#actors/device/buffered-link.ts';
import { type AgentHello, type FromAgent, NOTHING_HELD, type ToAgent } from '#contract/agent/agent-link.ts';
import { LEVEL } from '#contract/level.ts';
import type { LinkSession } from '#runtime/link/server-link.ts';
import { withSystem } from '#tests/support/actors.ts';
import { simulatedGrid } from '#tests/support/simulated-grid.ts';

import { session, VITALS } from './scene.ts';

it.each<{ state: 'present' | 'draining'; reported: ToAgent }>([
  { state: 'present', reported: { type: 'drain', on: false } },
  { state: 'draining', reported: { type: 'drain', on: true, graceSeconds: 42 } },
])('a new session reports that its machine is $state, in case an undrain was lost', async ({ state, reported }) => {
  await withSystem(async (stage) => {
    const { sent } = session(stage, { state, graceSeconds: 42 });
    await stage.host.settle();
    expect(sent).toEqual([reported]);
  });
});

it('a new session reports the remaining grace period of a drain', async () => {
  await withSystem(async (stage) => {
    const { host } = stage;
    const grid = await simulatedGrid(stage);
    const { store, refs } = grid;
    const { id } = await grid.addDevice('one', () => null);
    const deviceService = createDeviceService({ store, devices: refs.devices, placement: refs.placement, clock: host.clock });
    const capabilities = { level: LEVEL, kinds: ['wasm'], gpus: [], models: [], slots: 1, cores: 1, memoryBytes: 2 ** 30 };
    const hello = { capabilities, vitals: VITALS, held: [], epochs: {}, ...NOTHING_HELD } as unknown as AgentHello; // a machine of few words
    const graceTold = async (): Promise<unknown> => {
      const sent: ToAgent[] = [];
      const link: LinkSession<FromAgent, ToAgent> = {
        id: 'link',
        peer: id,
        hello,
        send: (message) => (sent.push(message), 'accepted'),
        onMessage() {},
        onSuspended() {},
        onResumed() {},
        onClosed() {},
        onRoom() {},
        rest() {},
        close() {},
      };
      refs.devices.opened({ session: bufferLink(link), hello });
      await host.advance(10);
      return sent.find(({ type }) => type === 'drain');
    };
    await host.advance(10);
    const drained = deviceService.drain(id, true, 60);
    await host.advance(10);
    await drained;
    await host.advance(10_000);
    expect(await graceTold()).toMatchObject({ on: true, graceSeconds: 50 });
    await host.advance(10_000);
    expect(await graceTold()).toMatchObject({ on: true, graceSeconds: 40 });
    // A session on another coordinator.
    await store.openSession(id, hello.capabilities, host.clock.wall());
    expect(await graceTold()).toMatchObject({ on: true, graceSeconds: 40 });
    await grid.close();
  });
});
