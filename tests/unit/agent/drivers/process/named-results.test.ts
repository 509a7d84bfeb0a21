import { expect, it } from 'vitest';

import { namedResults } from '#agent/drivers/process/outside/named-results.ts';

it.each([
  ['sim --out=/tmp/a.csv', '/tmp/a.csv'],
  ['sim > /tmp/"${CORPGRID_FILE}".csv', '/tmp/d/a.csv'],
  ['echo 1 >/tmp/a.csv; echo 2 >> /tmp/a.csv', '/tmp/a.csv'],
  ['sim > "$TMPDIR/a$i.csv"', '/tmp/a1.csv'],
  ['python -c \'open("/tmp/a.csv", "w")\'', '/tmp/a.csv'],
  ['sim -o ${HOME}/.sim/a.csv', '/home/ana/.sim/a.csv'],
])('`%s` has a result', (script, location) => {
  expect(namedResults({ argv: ['sh', '-c', script], env: { CORPGRID_FILE: 'd/a' } }, [location], '/home/ana')).toEqual([location]);
});

it.each([
  ['sim', '/tmp/a.csv'],
  ['sim --work /tmp/w', '/tmp/w/a.csv'],
  ['sim 2> /tmp/a.txt', '/tmp/a.txt'],
  ['sim > /tmp/a.txt 2>&1', '/tmp/a.txt'],
  ['sim > /tmp/a.log', '/tmp/a.log'],
  ['sim | tee /tmp/a.txt', '/tmp/a.txt'],
  ['sim --log-file /tmp/a.txt', '/tmp/a.txt'],
  ['test -f /tmp/a || sim > /tmp/a', '/tmp/a'],
  ['sim > ~/.cache/sim/a', '/home/ana/.cache/sim/a'],
  ['echo > ~/.config/sim/a', '/home/ana/.config/sim/a'],
  ['echo >> ~/.bashrc', '/home/ana/.bashrc'],
])('`%s` has none', (script, location) => {
  expect(namedResults({ argv: ['sh', '-c', script], env: { CORPGRID_FILE: 'd/a' } }, [location], '/home/ana')).toEqual([]);
});
