<script lang="ts">
  import { useSession } from '../../app/context.ts';
  import Sentence from '../../parts/Sentence.svelte';
  import { loaded } from './loaded.svelte.ts';

  /** For a job with `cache` that reused nothing. */
  const { job }: { job: string } = $props();
  const { http } = useSession();
  const report = loaded(() => job, () => http.reuse(job));
</script>

{#if report.value?.why}<p class="quiet">No result was reused: <Sentence text={report.value.why} isFragment />.</p>{/if}
