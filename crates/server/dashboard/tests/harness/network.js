// Control over when a page's requests arrive.

/**
 * Holds the page's next request that `matches`. `arrived` gives its route, which the test then
 * continues, fulfills or aborts.
 */
export async function holdRequest(page, matches) {
  const { promise, resolve } = Promise.withResolvers();
  let isHeld = false;
  await page.route("**/v1/**", (route) => {
    if (isHeld || !matches(route.request())) return route.fallback();
    isHeld = true;
    resolve(route);
  });
  return { arrived: promise };
}

export const isPut = (request) => request.method() === "PUT";
