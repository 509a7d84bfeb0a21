import { expect, it } from 'vitest';

import { TaskPieces } from '#gateway/inference/task-pieces.ts';
import { realHost } from '#runtime/host.ts';

type Parameter = ConstructorParameters<typeof TaskPieces>;

it('does not attribute the signs of a task that has moved to its first device', async () => {
  const signs = { weights: 'of the second' };
  const generate: Parameter[0]['generate'] = ({ sink }) => {
    const ref = {} as ReturnType<typeof generate>;
    queueMicrotask(() => {
      for (const device of ['first', 'second']) sink.started(device);
      sink.ended({ finish: 'stop', device: 'second', promptTokens: 1, signs } as Parameters<typeof sink.ended>[0]);
    });
    return ref;
  };
  const args = { generate, randomId: () => 'id', host: realHost() };
  const work: Parameter[2] = { task: { kind: 'embedding', inputs: ['a'] }, values() {} };
  const pieces = new TaskPieces(args, { model: { size: 1 } } as Parameter[1], work, {} as Parameter[3]);
  expect(await pieces.over).toMatchObject({ device: 'second', signs });
});
