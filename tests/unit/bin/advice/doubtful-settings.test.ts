import { describe, expect, it } from 'vitest';

import { lineWarnings, variableWarnings } from '#bin/advice/doubtful-settings.ts';
import { hoursDoubt, HOURS_EXAMPLE } from '#contract/agent/hours.ts';

describe('a variable that is no setting', () => {
  it.each([
    ['CORPGRID_LIMIT_CORE', 'did you mean CORPGRID_LIMIT_CORES?'],
    [
      'CORPGRID_LIMIT_RAM',
      'there are CORPGRID_LIMIT_CORES, CORPGRID_LIMIT_MEMORY, CORPGRID_LIMIT_DISK, CORPGRID_LIMIT_HOURS, CORPGRID_LIMIT_SUSPENDED_MEMORY, CORPGRID_LIMIT_BANDWIDTH',
    ],
    ['CORPGRID_API_KEY', 'did you mean CORPGRID_KEY?'],
    ['CORP_GRID_URL', 'did you mean CORPGRID_URL?'],
    ['CORPGRID_SLOTS', 'use the option --slots'],
  ])('%s is reported without its value', async (name, advice) => {
    expect(await variableWarnings({ [name]: 'secret' }, ['--slots'], false)).toEqual([
      `${name} is not a setting, and is ignored; ${advice}`,
    ]);
  });

  it('may be the user’s own or a shard’s, except in the configuration file', async () => {
    const environment = { CORPGRID_URL: 'a', CORPGRID_PROJECT: 'b', CORPGRID_NAME: 'c', LIMIT_CORES: '4', PATH: 'd' };
    expect(await variableWarnings(environment, ['--name'], false)).toEqual([]);
    const warned = (await variableWarnings(environment, [], true)).map((warning) => warning.split(' ')[0]);
    expect(warned).toEqual(['CORPGRID_PROJECT', 'CORPGRID_NAME', 'LIMIT_CORES']);
  });
});

describe('hours', () => {
  it.each([
    ['Mon,Wed 19:00-07:00', 'Mon 19:00-07:00,Wed 19:00-07:00'],
    ['Mon-Fri 12:00-13:00, 19:00-07:00', 'Mon-Fri 12:00-13:00,Mon-Fri 19:00-07:00'],
    ['Mon-Fri,19:00-07:00', 'Mon-Fri 19:00-07:00'],
  ])('%s may have been meant as %s', async (hours, meant) => {
    expect(await variableWarnings({ CORPGRID_LIMIT_HOURS: hours }, [], true)).toEqual([expect.stringContaining(`If you meant '${meant}'`)]);
    expect(hoursDoubt(meant)).toBeNull();
  });

  it.each([HOURS_EXAMPLE, 'Sat,Sun', '19:00-07:00,Sat-Sun', '12:00-13:00, 19:00-07:00'])('%s is clear', (hours) => {
    expect(hoursDoubt(hours)).toBeNull();
  });
});

it('names the lines of the configuration file that systemd ignores, without their values', () => {
  const lines = [
    '\ufeffCORPGRID_URL=a',
    '# CORPGRID_PIN=b',
    'export CORPGRID_TOKEN=secret',
    'CORPGRID_SITE: c',
    ' CORPGRID_PIN = d',
    'CORPGRID_PIN=e',
  ];
  const warnings = lineWarnings('agent.conf', lines.join('\r\n'));
  expect(warnings.map((warning) => /^line (\d) of agent.conf is ignored/.exec(warning)?.[1])).toEqual(['1', '3', '4', '5']);
  expect(warnings.join()).not.toContain('secret');
});
