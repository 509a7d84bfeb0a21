import { expect, it } from 'vitest';

import { isNumeric, sortRows } from '../../../ui/src/routes/job/table/sort-rows.ts';

const rows = ['10', null, '-inf', '9', 'NaN', '1e-3', '-2'].map((cell) => [cell]);

it('sorts numbers by value, with missing values last in both directions', () => {
  expect(sortRows(rows, 0, false).flat()).toEqual(['-inf', '-2', '1e-3', '9', '10', null, 'NaN']);
  expect(sortRows(rows, 0, true).flat()).toEqual(['10', '9', '1e-3', '-2', '-inf', null, 'NaN']);
  expect(isNumeric(rows, 0)).toBe(true);
});

it.each([
  [['0,015', '0,05', '0,1', '0,5', '2', '1.200,5']],
  [['-3%', '9 %', '12,5%', '100%']],
  [['5%', '0.1', '20%']],
  [['999.5', '1,200', '1,000,000']],
])('sorts %j as numbers', (cells) => {
  const reversed = cells.toReversed().map((cell) => [cell]);
  expect([isNumeric(reversed, 0), sortRows(reversed, 0, false).flat()]).toEqual([true, cells]);
});

it('sorts text after numbers, and the numbers in it by value', () => {
  const names = [['run10'], ['run9'], ['3']];
  expect(sortRows(names, 0, false).flat()).toEqual(['3', 'run9', 'run10']);
  expect(isNumeric(names, 0)).toBe(false);
});
