<script lang="ts">
  import type { AuditAct } from '#contract/api/audit-acts.ts';

  import { useMay, useNow } from '../../app/context.ts';
  import { deviceHref, jobHref } from '../../app/links.ts';
  import Cell from '../../parts/Cell.svelte';
  import { clock, dateTime } from '../../parts/format.ts';

  interface Props {
    acts: readonly AuditAct[];
    /** The address that adds this filter. */
    href: (only: { key?: string; target?: string; tenant?: string }) => string;
  }
  const { acts, href }: Props = $props();
  const now = useNow();
  const may = useMay();

  const showsTenant = $derived(acts.some(({ event }) => event.tenant !== acts[0]?.event.tenant));

  /** The thing's own page, or else everything that was done to it. */
  function nameHref({ link, event }: AuditAct): string {
    if (link?.to === 'job' && may('GET /api/jobs/:id')) return jobHref(link.id);
    return link?.to === 'device' && may('GET /api/devices/:id') ? deviceHref(link.id) : href({ target: event.target ?? '' });
  }
</script>

<table class="data-table">
  <thead>
    <tr>
      <th scope="col" class="time">Time</th>
      <th scope="col">What happened</th>
      {#if showsTenant}<th scope="col" class="desktop-only" style:width="14%">Tenant</th>{/if}
      <th scope="col" class="desktop-only" style:width="140px">Address</th>
    </tr>
  </thead>
  <tbody>
    {#each acts as act (act.event.id)}
      {const { event, who, did, name, rest, details } = $derived(act)}
      <tr>
        <td class="time wrap" title={dateTime(event.at)}><span>{clock(event.at, now.current, 'seconds')}</span></td>
        <td class="wrap" title="{event.action}, status {event.status}, request {event.requestId}">
          {#if event.status >= 400}<Cell kind="failed" />{/if}{#if event.keyId === null}<b>{who}</b>{:else}<a href={href({ key: event.keyId })}><b>{who}</b></a>{/if}
          {did}
          {#if name !== null}<a href={nameHref(act)}><b>{name}</b></a>{/if}
          {rest}
          {#if details !== ''}<small class={['footnote', { fault: event.status >= 400 }]}>{details}</small>{/if}
        </td>
        {#if showsTenant}<td class="desktop-only">{#if event.tenant !== null}<a href={href({ tenant: event.tenant })}>{event.tenant}</a>{/if}</td>{/if}
        <td class="desktop-only" title={event.address}><span>{event.address}</span></td>
      </tr>
    {/each}
  </tbody>
</table>

<style>
  th.time {
    width: 140px;
  }
  b {
    font-weight: 560;
  }
  small {
    margin-left: var(--sp-2);
  }
  @media (max-width: 640px) {
    th.time {
      width: 72px;
    }
    .time {
      padding-left: 0;
      padding-right: 0;
    }
    td {
      vertical-align: top;
    }
    small {
      display: block;
      margin: 0;
    }
  }
</style>
