<script lang="ts">
  import type { DeviceHistoryRow } from '#contract/api/usage-totals.ts';

  import { useMay, useNow, useSession } from '../../app/context.ts';
  import { jobHref } from '../../app/links.ts';
  import { usePolled } from '../../app/polled.svelte.ts';
  import Button from '../../parts/Button.svelte';
  import { clock, DASH } from '../../parts/format.ts';
  import ReadState from '../../parts/ReadState.svelte';
  import Section from '../../parts/Section.svelte';
  import { columnsOf } from './usage-columns.ts';

  /** What ran on a device: one row for each day and job or model. */
  const { device, linksUsage = true }: { device: string; linksUsage?: boolean } = $props();
  const { http } = useSession();
  const may = useMay();
  const now = useNow();

  const PAGE_SIZE = 10;
  const POLL_MS = 10_000;
  let offset = $state(0);
  // One more than a page shows whether there are older rows.
  const history = usePolled(http.deviceHistory, () => [device, { offset, limit: PAGE_SIZE + 1 }], POLL_MS);
  const rows = $derived(history.value?.slice(0, PAGE_SIZE) ?? []);
  const columns = $derived(columnsOf(rows).filter(({ title }) => title !== 'Lost GPU-hours'));
  const nameOf = ({ job, model }: DeviceHistoryRow): string => (job === null ? `${model}` : (job.name ?? job.id.slice(0, 8)));
</script>

<Section title="What ran here" hint="one row per day and job or model">
  {#snippet controls()}{#if linksUsage && rows.length > 0}<a href="/usage?by=tenant&device={encodeURIComponent(device)}">Usage of this device</a>{/if}{/snippet}
  {#if history.problem || history.value === null}
    <ReadState polled={history} what="history" verb="is" />
  {:else if rows.length === 0}
    <p class="quiet">No finished work{may('GET /api/tenants') || !may('GET /api/jobs') ? '' : ' of your tenant'} is recorded for this device.</p>
  {:else}
    <table class="data-table">
      <thead>
        <tr>
          <th scope="col">Job or model</th>
          <th scope="col" class="when">Last ran</th>
          <th scope="col" class="desktop-only">Key</th>
          {#each columns as { title, onPhones } (title)}<th scope="col" class={['n', { 'desktop-only': !onPhones }]}>{title}</th>{/each}
        </tr>
      </thead>
      <tbody>
        {#each rows as row, index (index)}
          <tr>
            <th scope="row" class="wrap">
              {#if row.job?.name != null && may('GET /api/jobs/:id')}<a href={jobHref(row.job.id)}>{nameOf(row)}</a>{:else}{nameOf(row)}{/if}
              {#if row.job?.name == null}<small class="footnote">{row.job === null ? 'model' : 'deleted job'}</small>{/if}
            </th>
            <td class="wrap">{clock(row.lastAt, now.current)}</td>
            <td class="desktop-only wrap">{row.key} <small class="footnote">{row.tenant}</small></td>
            {#each columns as { title, value, format, onPhones } (title)}<td class={['n', { 'desktop-only': !onPhones }]}>{value(row) === 0 ? DASH : format(value(row))}</td>{/each}
          </tr>
        {/each}
      </tbody>
    </table>
    {#if offset > 0 || history.value.length > PAGE_SIZE}
      <p class="toolbar pages">
        {#if offset > 0}<Button onclick={() => (offset -= PAGE_SIZE)}>Newer</Button>{/if}
        {#if history.value.length > PAGE_SIZE}<Button onclick={() => (offset += PAGE_SIZE)}>Older</Button>{/if}
      </p>
    {/if}
  {/if}
</Section>

<style>
  .when {
    width: 124px;
  }
  thead .n {
    width: min(116px, 9vw);
    padding-left: 0;
    white-space: normal;
  }
  small {
    margin-left: var(--sp-1);
    white-space: nowrap;
  }
  .pages {
    margin-top: var(--sp-3);
  }
  @media (max-width: 640px) {
    .data-table :is(th, td) {
      padding-inline: 0 var(--sp-2);
    }
    .when {
      width: 60px;
    }
    thead .n {
      width: 78px;
    }
  }
</style>
