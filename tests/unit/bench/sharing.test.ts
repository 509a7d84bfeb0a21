import { describe, expect, it } from 'vitest';

import { ModelGrid } from '../../../bench/sharing/model-grid.ts';
import { htcondor, oldestFirst } from '../../../bench/sharing/rules.ts';
import { parseMachines, parseTrace, withinTimeLimit } from '../../../bench/sharing/trace.ts';
import { DAY } from '../../../bench/sharing/workload.ts';

const HEADER = 'submit_s,user,run_s';
const read = (text: string) => parseTrace({ name: 'jobs.csv', bytes: [Buffer.from(text)], warn: () => undefined });

describe('a trace of jobs', () => {
  it('is read as a spreadsheet saves it', async () => {
    expect(await read('\uFEFFUser;Submit_s;Run_s;GPUs\r\n"Lee; A";70;1,5;\r\n\r\nbo;10;60;2\r\n')).toMatchObject([
      { person: 'bo', submitAt: 0, seconds: 60, gpus: 2, cores: 1, shards: 1 },
      { person: 'Lee; A', submitAt: 60, seconds: 1.5, gpus: 0 },
    ]);
  });

  it.each([
    [HEADER, 'has no jobs'],
    ['submit_s,user\n0,a', 'has no column run_s'],
    [`${HEADER}\n0,a,1.200`, 'line 2 of jobs.csv has "1.200" as run_s'],
    [`${HEADER}\n0,a,`, 'has "" as run_s'],
    [`${HEADER}\n0,,5`, 'has no user'],
    [`${HEADER},shards\n0,a,5,1.5`, 'has "1.5" as shards'],
  ])('%j is refused', (text, message) => expect(read(text)).rejects.toThrow(message));

  it('keeps the work of a job above the time limit', async () => {
    expect(withinTimeLimit(await read(`${HEADER}\n0,a,${15 * DAY}`))).toMatchObject([
      { submitAt: 0, seconds: 14 * DAY },
      { submitAt: 14 * DAY, seconds: DAY },
    ]);
  });
});

it("a colleague waits for a whole job under the oldest-first rule, and for a claim's life under HTCondor's", async () => {
  const workload = { machines: parseMachines('1x2c'), jobs: await read(`${HEADER},shards\n0,a,500,20\n100,b,10,1`) };
  const starts = [oldestFirst, htcondor].map((rule) => new ModelGrid(workload, rule).run().jobs[1]?.result.startedAt);
  expect(starts).toEqual([5_000, 1_540]);
});
