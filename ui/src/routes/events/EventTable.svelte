<script lang="ts">
  import type { AuditEvent } from '#contract/api/access.ts';
  import { detailsText } from '#contract/api/audit-details.ts';

  import { useNow } from '../../app/context.ts';
  import Cell from '../../parts/Cell.svelte';
  import { clock, DASH, orDash } from '../../parts/format.ts';

  interface Props {
    events: readonly AuditEvent[];
    showsTenant: boolean;
    /** The address that adds this filter. */
    href: (only: { key?: string; target?: string; tenant?: string }) => string;
  }
  const { events, showsTenant, href }: Props = $props();
  const now = useNow();
</script>

<table class="data-table stacked">
  <thead>
    <tr>
      <th scope="col" style:width="17%">Action</th>
      <th scope="col" style:width="132px">Time</th>
      <th scope="col" style:width="76px">Status</th>
      <th scope="col" style:width="10%">By</th>
      {#if showsTenant}<th scope="col" style:width="8%">Tenant</th>{/if}
      <th scope="col" style:width="21%">Target</th>
      <th scope="col" style:width="9%">Address</th>
      <th scope="col">Details</th>
    </tr>
  </thead>
  <tbody>
    {#each events as event (event.id)}
      <tr>
        <th scope="row" title="{event.action}, request {event.requestId}">{event.action}</th>
        <td data-label="Time">{clock(event.at, now.current, 'seconds')}</td>
        <td data-label="Status"><Cell kind={event.status < 400 ? 'agreed' : 'failed'} />{event.status}</td>
        <td data-label="By" title={event.actor}>{#if event.keyId === null}{orDash(event.actor)}{:else}<a href={href({ key: event.keyId })}>{event.actor ?? event.keyId}</a>{/if}</td>
        {#if showsTenant}<td data-label="Tenant">{#if event.tenant === null}{DASH}{:else}<a href={href({ tenant: event.tenant })}>{event.tenant}</a>{/if}</td>{/if}
        <td data-label="Target" title={event.target}>{#if event.target}<a class="mono" href={href({ target: event.target })}>{event.target}</a>{:else}{DASH}{/if}</td>
        <td data-label="Address" title={event.address}>{orDash(event.address)}</td>
        <td data-label="Details" class="wrap"><span>{orDash(detailsText(event))}</span></td>
      </tr>
    {/each}
  </tbody>
</table>
