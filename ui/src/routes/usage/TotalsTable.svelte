<script lang="ts">
  import type { UsageFigures, UsageTotals, UsageTotalsRow } from '#contract/api/usage-totals.ts';

  import Button from '../../parts/Button.svelte';
  import { count, DASH } from '../../parts/format.ts';
  import { columnsOf, type FigureColumn } from './usage-columns.ts';

  interface Props {
    totals: UsageTotals;
    title: string;
    /** Those of the totals' rows that match the search. */
    rows: readonly UsageTotalsRow[];
    /** The address that shows only this row's usage. */
    href: (row: UsageTotalsRow) => string | null;
  }
  const { totals, title, rows, href }: Props = $props();

  const PAGE_SIZE = 50;
  let limit = $state(PAGE_SIZE);
  const columns = $derived(columnsOf([totals.total], totals.prices?.currency));
  const showsTenant = $derived(totals.rows.some(({ tenant }) => tenant !== totals.rows[0]?.tenant));
  const largest = $derived(totals.rows.reduce((most, row) => Math.max(most, columns[0]?.value(row) ?? 0), 0));
  const cell = ({ value, format }: FigureColumn, row: UsageFigures): string => (value(row) === 0 ? DASH : format(value(row)));
</script>

<table class="data-table">
  <thead>
    <tr>
      <th scope="col">{title}</th>
      {#if showsTenant}<th scope="col" class="desktop-only">Tenant</th>{/if}
      <td class="share"></td>
      {#each columns as { title, onPhones } (title)}<th scope="col" class={['n', { 'desktop-only': !onPhones }]}>{title}</th>{/each}
    </tr>
  </thead>
  <tbody>
    {#each rows.slice(0, limit) as row (JSON.stringify([row.tenant, row.id, row.name]))}
      {const address = $derived(href(row))}
      <tr>
        <th scope="row" class="row-link" title={row.name}>{#if address === null}{row.name}{:else}<a href={address}>{row.name}</a>{/if}</th>
        {#if showsTenant}<td class="desktop-only"><span>{row.tenant}</span></td>{/if}
        <td class="share"><i style:width="{(100 * (columns[0]?.value(row) ?? 0)) / (largest || 1)}%"></i></td>
        {#each columns as column (column.title)}<td class={['n', { 'desktop-only': !column.onPhones }]}>{cell(column, row)}</td>{/each}
      </tr>
    {/each}
  </tbody>
  {#if rows.length > 1 && rows.length === totals.rows.length}
    <tfoot>
      <tr>
        <th scope="row">Total</th>
        {#if showsTenant}<td class="desktop-only"></td>{/if}
        <td class="share"></td>
        {#each columns as column (column.title)}<td class={['n', { 'desktop-only': !column.onPhones }]}>{cell(column, totals.total)}</td>{/each}
      </tr>
    </tfoot>
  {/if}
</table>
{#if rows.length > limit}<p><Button onclick={() => (limit += 10 * PAGE_SIZE)}>Show more ({count(rows.length - limit)} left)</Button></p>{/if}

<style>
  thead .n {
    width: min(124px, 11vw);
  }
  .share {
    width: 14%;
  }
  thead td {
    border-bottom-color: var(--line-strong);
  }
  i {
    display: block;
    height: 6px;
    margin-left: auto;
    background: var(--verdigris);
  }
  p {
    margin-top: var(--sp-3);
  }
  @media (max-width: 1200px) {
    .share {
      display: none;
    }
    .n {
      padding-left: 0;
    }
  }
  @media (max-width: 640px) {
    thead .n {
      width: 104px;
    }
  }
</style>
