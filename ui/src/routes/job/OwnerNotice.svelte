<script lang="ts">
  import { personName } from '#contract/api/person.ts';

  import { useSession } from '../../app/context.ts';
  import { reactive } from '../../live/reactive.svelte.ts';
  import Notice from '../../parts/Notice.svelte';

  /** Warns before an action on something of a colleague. `subject` ends with its verb, as in "This job belongs". */
  const { subject, owners }: { subject: string; owners: readonly (string | undefined)[] } = $props();
  const identity = reactive(useSession().identity);
  const names = $derived([...new Set(owners.flatMap((owner) => (owner === undefined ? [] : personName(owner))))]);
  const colleagues = $derived(names.filter((name) => name !== personName(identity.current?.name ?? '')));
</script>

{#if colleagues.length > 0}<Notice tone="warn"><p>{subject} to <b>{colleagues.join(', ')}</b>, not to you.</p></Notice>{/if}
