FROM busybox:1
COPY --from=tidings:0.10.0 /tidings /bin/tidings
COPY start.sh /start.sh
COPY visit.sh /www/cgi-bin/index.cgi
RUN chmod 755 /www/cgi-bin/index.cgi
CMD ["sh", "/start.sh"]
