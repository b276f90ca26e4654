export const salesforce = {
  async refusal(response) {
    if (response.status !== 403) return undefined;
    const errors = await response.json();
    return errors?.[0]?.errorCode === "REQUEST_LIMIT_EXCEEDED" ? 60_000 : undefined;
  },
};
